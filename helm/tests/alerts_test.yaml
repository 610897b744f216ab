# Each rule fires when it should, with its words, and only then. `promtool test rules` runs this file;
# the chart's check also runs it with the rules as a release has them.
rule_files: [../files/alerts.yaml]
evaluation_interval: 30s

tests:
  - name: a node that stays away for five minutes is named, one that comes back before is not
    interval: 30s
    input_series:
      - series: 'roomcast_peer_up{namespace="rooms",pod="rel-roomcast-0",node="2"}'
        values: 1 0 1x14
      - series: 'roomcast_peer_up{namespace="rooms",pod="rel-roomcast-0",node="3"}'
        values: 1x2 0x14
      # A member that was let go is not down: its value is none.
      - series: 'roomcast_peer_up{namespace="rooms",pod="rel-roomcast-0",node="4"}'
        values: 0 NaN NaN NaN NaN NaN NaN
    alert_rule_test:
      - {alertname: RoomcastPeerDown, eval_time: 6m}
      - alertname: RoomcastPeerDown
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, namespace: rooms, pod: rel-roomcast-0, node: "3"}
            exp_annotations:
              summary: >-
                node 3 does not respond
              description: >-
                check the node's server log and restart it; if its disk is lost, replace it with a
                new node; see docs/guides/cluster.md#members

  - name: a group without a leader
    interval: 30s
    input_series:
      - series: 'roomcast_lease_held{namespace="rooms",pod="rel-roomcast-0",group="0"}'
        values: 1x10
      - series: 'roomcast_lease_held{namespace="rooms",pod="rel-roomcast-0",group="1"}'
        values: 1x2 0x4 1x4
    alert_rule_test:
      - {alertname: RoomcastNoLeader, eval_time: 2m}
      - alertname: RoomcastNoLeader
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, namespace: rooms, pod: rel-roomcast-0, group: "1"}
            exp_annotations:
              summary: >-
                this node has no lease in a group: it disconnects that group's clients
              description: >-
                make sure that a majority of the voters is running and can reach each other, and
                that the node's disk is neither stalled nor full; see docs/guides/cluster.md#members
      - {alertname: RoomcastNoLeader, eval_time: 4m}

  - name: a disk without room
    interval: 30s
    input_series:
      - series: 'roomcast_log_space_low{namespace="rooms",pod="rel-roomcast-0"}'
        values: 0x4 1x2 2x4
      - series: 'roomcast_log_space_low{namespace="rooms",pod="rel-roomcast-1"}'
        values: 0x10
    alert_rule_test:
      - {alertname: RoomcastDiskFull, eval_time: 2m}
      - alertname: RoomcastDiskFull
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, namespace: rooms, pod: rel-roomcast-0}
            exp_annotations:
              summary: >-
                the disk is nearly full: new writes are rejected
              description: >-
                free space on the data directory's disk or enlarge it, or lower retention or
                retention-bytes and run `roomcast config confirm`; if that frees no space within a
                minute, you must free space or enlarge the disk; see docs/guides/disks.md#full-disks

  - name: memory that is nearly used up for five minutes, by each node's own limit
    interval: 1m
    input_series:
      - series: 'roomcast_memory_bytes{namespace="rooms",pod="rel-roomcast-0"}'
        values: 950x10
      - series: 'roomcast_memory_max_bytes{namespace="rooms",pod="rel-roomcast-0"}'
        values: 1000x10
      - series: 'roomcast_memory_bytes{namespace="rooms",pod="rel-roomcast-1"}'
        values: 950x10
      - series: 'roomcast_memory_max_bytes{namespace="rooms",pod="rel-roomcast-1"}'
        values: 2000x10
    alert_rule_test:
      - {alertname: RoomcastMemoryHigh, eval_time: 4m}
      - alertname: RoomcastMemoryHigh
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, namespace: rooms, pod: rel-roomcast-0}
            exp_annotations:
              summary: >-
                memory use is above 90% of the limit
              description: >-
                give the node more memory, or lower retention-bytes or retention-count; see
                docs/guides/overload.md#finding-the-cause

  - name: clients that wait for a backend, until five minutes after the last one did
    interval: 30s
    input_series:
      - series: 'roomcast_backend_waits_total{namespace="rooms",pod="rel-roomcast-0"}'
        values: 7x4 9 9x30
    alert_rule_test:
      - {alertname: RoomcastBackendAway, eval_time: 2m}
      - alertname: RoomcastBackendAway
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, namespace: rooms, pod: rel-roomcast-0}
            exp_annotations:
              summary: >-
                clients are waiting for a backend that is not connected
              description: >-
                start the backend that serves their namespace, and check its log; see
                docs/reference/grpc.md#when-no-backend-is-connected
      - {alertname: RoomcastBackendAway, eval_time: 8m}

  - name: many tokens that are refused, not a few, nor any number of good ones
    interval: 1m
    input_series:
      - series: >-
          roomcast_token_checks_total{namespace="rooms",pod="rel-roomcast-0",
          outcome="verified"}
        values: 0+500x20
      - series: >-
          roomcast_token_checks_total{namespace="rooms",pod="rel-roomcast-0",
          outcome="token_invalid"}
        values: 0+1x20
      - series: >-
          roomcast_token_checks_total{namespace="rooms",pod="rel-roomcast-0",
          outcome="token_expired"}
        values: 0+5x20
    alert_rule_test:
      - {alertname: RoomcastTokensRefused, eval_time: 5m}
      - alertname: RoomcastTokensRefused
        eval_time: 12m
        exp_alerts:
          - exp_labels:
              {severity: warning, namespace: rooms, pod: rel-roomcast-0, outcome: token_expired}
            exp_annotations:
              summary: >-
                client tokens are being rejected: token_expired
              description: >-
                run `roomcast explain --refused` to list the rejections; for token_expired, have
                clients pass `auth` as a function that fetches a fresh token; see
                docs/guides/permissions.md#tokens

  - name: a certificate in its last week
    interval: 1m
    input_series:
      - series: >-
          roomcast_certificate_remaining_seconds{namespace="rooms",pod="rel-roomcast-0",
          port="client"}
        values: 604900-60x10
      - series: >-
          roomcast_certificate_remaining_seconds{namespace="rooms",pod="rel-roomcast-0",
          port="peer"}
        values: 7776000-60x10
    alert_rule_test:
      - {alertname: RoomcastCertificateExpires, eval_time: 2m}
      - alertname: RoomcastCertificateExpires
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, namespace: rooms, pod: rel-roomcast-0, port: client}
            exp_annotations:
              summary: the certificate of the client port expires within a week, or has expired
              description: >-
                write a new certificate to the certificate file; the node reloads it automatically;
                see docs/guides/networking.md#replacing-a-certificate

  - name: two clusters, with one alert for the older and one for the younger
    interval: 1m
    input_series:
      - series: 'roomcast_other_cluster{namespace="rooms",pod="rel-roomcast-0"}'
        values: 1x5
      - series: 'roomcast_other_cluster{namespace="rooms",pod="rel-roomcast-1"}'
        values: 2x5
      - series: 'roomcast_other_cluster{namespace="rooms",pod="rel-roomcast-2"}'
        values: 0x5
    alert_rule_test:
      - alertname: RoomcastOtherCluster
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, namespace: rooms, pod: rel-roomcast-0}
            exp_annotations:
              summary: >-
                a node of another cluster responds at the address of a member or seed
              description: >-
                move the data directories of the younger cluster's nodes aside and restart those
                nodes, so that they join the older cluster; if the address was reassigned to another
                cluster on purpose, remove that member (`roomcast remove-node`) or seed; see
                docs/guides/monitoring.md#two-clusters
      - alertname: RoomcastOtherClusterIsOlder
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, namespace: rooms, pod: rel-roomcast-1}
            exp_annotations:
              summary: >-
                there are two clusters, and the nodes of the younger one have stopped serving
              description: >-
                move the data directories of the younger cluster's nodes aside and restart those
                nodes, so that they join the older cluster; if the address was reassigned to another
                cluster on purpose, remove that member (`roomcast remove-node`) or seed; see
                docs/guides/monitoring.md#two-clusters

  - name: a membership change that does not finish, but not a short one
    interval: 1m
    input_series:
      - series: 'roomcast_membership_change_pending{namespace="rooms",pod="rel-roomcast-0"}'
        values: 2x10
      - series: 'roomcast_membership_change_pending{namespace="rooms",pod="rel-roomcast-1"}'
        values: 0x4 4 0x5
    alert_rule_test:
      - alertname: RoomcastMembershipChangePending
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: rooms, pod: rel-roomcast-0}
            exp_annotations:
              summary: >-
                a membership change has not finished: the cluster may tolerate fewer failures
              description: >-
                a change normally finishes within seconds; until it does, keep all members running
                and do not remove any; see docs/guides/cluster.md#members

  - name: two voters, but not one or three
    interval: 1m
    input_series:
      - series: 'roomcast_voters{namespace="rooms",pod="rel-roomcast-0"}'
        values: 2x20
      - series: 'roomcast_voters{namespace="rooms",pod="rel-roomcast-1"}'
        values: 1x20
      - series: 'roomcast_voters{namespace="rooms",pod="rel-roomcast-2"}'
        values: 3x20
    alert_rule_test:
      - {alertname: RoomcastTwoVoters, eval_time: 14m}
      - alertname: RoomcastTwoVoters
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: rooms, pod: rel-roomcast-0}
            exp_annotations:
              summary: >-
                the cluster has two voters: it stops if either one fails
              description: >-
                add a third node; see docs/guides/cluster.md#members

  - name: a lost gateway
    interval: 1m
    input_series:
      - series: 'roomcast_gateways_lost{namespace="rooms",pod="rel-roomcast-0"}'
        values: 0 1x5
    alert_rule_test:
      - alertname: RoomcastGatewayDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: rooms, pod: rel-roomcast-0}
            exp_annotations:
              summary: >-
                a gateway does not respond: its clients get no events until they reconnect
              description: >-
                restart the gateway, or fix the network between it and the members; see
                docs/guides/monitoring.md#lost-gateways

  - name: a round trip above the setting, but not from a gateway
    interval: 1m
    input_series:
      - series: 'roomcast_peer_round_trip_seconds{namespace="rooms",pod="rel-roomcast-0",node="2"}'
        values: 0.22x10
      - series: 'roomcast_peer_round_trip_seconds{namespace="rooms",pod="rel-roomcast-0",node="3"}'
        values: 0.09x10
      - series: 'roomcast_peer_round_trip_max_seconds{namespace="rooms",pod="rel-roomcast-0"}'
        values: 0.1x10
      - series: 'roomcast_peer_round_trip_seconds{namespace="rooms",pod="rel-roomcast-1",node="2"}'
        values: 0.22x10
      - series: 'roomcast_peer_round_trip_max_seconds{namespace="rooms",pod="rel-roomcast-1"}'
        values: NaN NaN NaN NaN NaN NaN NaN
    alert_rule_test:
      - alertname: RoomcastSlowPeer
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: rooms, pod: rel-roomcast-0, node: "2"}
            exp_annotations:
              summary: >-
                round trips between nodes exceed the peer-round-trip setting: elections may fail
              description: >-
                raise peer-round-trip on all nodes, or fix the network between them; see
                docs/guides/monitoring.md#round-trips

  - name: hidden events are reported until they are restored or deleted
    interval: 1m
    input_series:
      - series: 'roomcast_events_hidden{namespace="rooms",pod="rel-roomcast-0"}'
        values: 0 5x3 0x3
    alert_rule_test:
      - alertname: RoomcastEventsHidden
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: rooms, pod: rel-roomcast-0}
            exp_annotations:
              summary: >-
                a change of retention hides events: they are deleted when its grace period ends
              description: >-
                to restore the events, put the previous retention settings back; to delete them now,
                run `roomcast config confirm`; see docs/guides/monitoring.md#hidden-events
      - {alertname: RoomcastEventsHidden, eval_time: 6m}

  - name: access settings that differ only during a rollout raise no alert
    interval: 1m
    input_series:
      - series: 'roomcast_access_differences{namespace="rooms",pod="rel-roomcast-0"}'
        values: 1x20 0 1x40
    alert_rule_test:
      - {alertname: RoomcastAccessSettingsDiffer, eval_time: 20m}
      - alertname: RoomcastAccessSettingsDiffer
        eval_time: 55m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: rooms, pod: rel-roomcast-0}
            exp_annotations:
              summary: >-
                access settings differ between nodes: a client's permissions depend on its node
              description: >-
                unless a change is still rolling out, give every node the same value of the setting
                that `roomcast status` names; see docs/guides/monitoring.md#differing-access-settings
