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
              summary: node 3 does not answer
              description: >-
                read its log and start it again; if it has moved, tell the others where it is; if its
                disk is lost, a new node takes its place; see docs/operations.md#addresses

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
              summary: "this node has no lease in a group: it sends that group's clients away"
              description: >-
                more than half of the voting nodes must run and reach each other, and this node's
                disk must keep up; see docs/operations.md#members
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
              summary: "the disk is nearly full: nothing new is written to it"
              description: >-
                make room on the data directory's disk, or keep events for a shorter time
                (retention, retention-bytes); see docs/operations.md#full-disks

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
              summary: memory is nearly used up
              description: >-
                give the node more memory, or keep less: retention-bytes, retention-count; see
                docs/operations.md#limits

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
              summary: clients wait for a backend that is away
              description: >-
                start the program that serves their namespace, and read its log; see
                docs/grpc.md#when-no-backend-is-there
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
              summary: "clients bring tokens that are not taken: token_expired"
              description: >-
                `roomcast explain --refused` lists them; for token_expired, clients give `auth` as a
                function that fetches a fresh token; see docs/permissions.md#tokens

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
                put a new one into its file: it is read again by itself; see
                docs/operations.md#when-a-certificate-changes
