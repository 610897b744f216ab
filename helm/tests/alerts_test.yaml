# Each rule fires when it should, and only then. `promtool test rules` runs this file;
# the chart's check also runs it with the rules as a release has them.
rule_files: [../files/alerts.yaml]
evaluation_interval: 30s

tests:
  - name: a node that stays away for five minutes is named, one that comes back before is not
    interval: 30s
    input_series:
      - series: 'roomcast_peer_up{namespace="rooms",pod="rel-roomcast-0",peer="2"}'
        values: 1 0 1x14
      - series: 'roomcast_peer_up{namespace="rooms",pod="rel-roomcast-0",peer="3"}'
        values: 1x2 0x14
      # A member that was let go is not down: its value is none.
      - series: 'roomcast_peer_up{namespace="rooms",pod="rel-roomcast-0",peer="4"}'
        values: 0 NaN NaN NaN NaN NaN NaN
    promql_expr_test:
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastPeerDown",alertstate="firing"})
        eval_time: 6m
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastPeerDown",alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{severity="warning",namespace="rooms",peer="3"}', value: 1}

  - name: a group without a leader
    interval: 30s
    input_series:
      - series: 'roomcast_lease_held{namespace="rooms",pod="rel-roomcast-0",group="0"}'
        values: 1x10
      - series: 'roomcast_lease_held{namespace="rooms",pod="rel-roomcast-0",group="1"}'
        values: 1x2 0x4 1x4
    promql_expr_test:
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastNoLeader",alertstate="firing"})
        eval_time: 2m
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastNoLeader",alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{severity="warning",namespace="rooms",pod="rel-roomcast-0"}', value: 1}
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastNoLeader",alertstate="firing"})
        eval_time: 4m

  - name: a disk without room
    interval: 30s
    input_series:
      - series: 'roomcast_log_space_low{namespace="rooms",pod="rel-roomcast-0"}'
        values: 0x4 1x2 2x4
      - series: 'roomcast_log_space_low{namespace="rooms",pod="rel-roomcast-1"}'
        values: 0x10
    promql_expr_test:
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastDiskFull",alertstate="firing"})
        eval_time: 2m
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastDiskFull",alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{severity="warning",namespace="rooms",pod="rel-roomcast-0"}', value: 1}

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
    promql_expr_test:
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastMemoryHigh",alertstate="firing"})
        eval_time: 4m
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastMemoryHigh",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{severity="warning",namespace="rooms",pod="rel-roomcast-0"}', value: 1}

  - name: clients that keep waiting for a backend, but not during one restart
    interval: 1m
    input_series:
      - series: 'roomcast_backend_waits_total{namespace="rooms",pod="rel-roomcast-0"}'
        values: 7 9x14 10+1x10
      - series: 'roomcast_ready{namespace="rooms",pod="rel-roomcast-0"}'
        values: 1x25
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing"}[15m])
        eval_time: 15m
      - expr: max by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 24m
        exp_samples:
          - {labels: '{alertname="RoomcastBackendAway",severity="warning"}', value: 1}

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
    promql_expr_test:
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastTokensRefused",alertstate="firing"})
        eval_time: 5m
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastTokensRefused",alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{severity="warning",namespace="rooms",outcome="token_expired"}', value: 1}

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
    promql_expr_test:
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastCertificateExpires",alertstate="firing"})
        eval_time: 2m
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastCertificateExpires",alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{severity="warning",namespace="rooms",pod="rel-roomcast-0",port="client"}', value: 1}

  - name: two clusters, with one alert for the older and one for the younger
    interval: 1m
    input_series:
      - series: 'roomcast_other_cluster{namespace="rooms",pod="rel-roomcast-0"}'
        values: 1x5
      - series: 'roomcast_other_cluster{namespace="rooms",pod="rel-roomcast-1"}'
        values: 2x5
      - series: 'roomcast_other_cluster{namespace="rooms",pod="rel-roomcast-2"}'
        values: 0x5
    promql_expr_test:
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastOtherCluster",alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{severity="critical",namespace="rooms"}', value: 1}
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastOtherClusterIsOlder",alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{severity="critical",namespace="rooms"}', value: 1}

  - name: a membership change that does not finish, but not a short one
    interval: 1m
    input_series:
      - series: 'roomcast_membership_change_pending{namespace="rooms",pod="rel-roomcast-0"}'
        values: 2x10
      - series: 'roomcast_membership_change_pending{namespace="rooms",pod="rel-roomcast-1"}'
        values: 0x4 4 0x5
    promql_expr_test:
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastMembershipChangePending",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{severity="warning",namespace="rooms"}', value: 1}

  - name: two voters, but not one or three
    interval: 1m
    input_series:
      - series: 'roomcast_voters{namespace="rooms",pod="rel-roomcast-0"}'
        values: 2x20
      - series: 'roomcast_voters{namespace="rooms",pod="rel-roomcast-1"}'
        values: 1x20
      - series: 'roomcast_voters{namespace="rooms",pod="rel-roomcast-2"}'
        values: 3x20
    promql_expr_test:
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastTwoVoters",alertstate="firing"})
        eval_time: 14m
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastTwoVoters",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{severity="warning",namespace="rooms"}', value: 1}

  - name: a lost gateway
    interval: 1m
    input_series:
      - series: 'roomcast_gateways_lost{namespace="rooms",pod="rel-roomcast-0"}'
        values: 0 1x5
    promql_expr_test:
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastGatewayDown",alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{severity="warning",namespace="rooms"}', value: 1}

  - name: a round trip above the setting, but not from a gateway
    interval: 1m
    input_series:
      - series: 'roomcast_peer_round_trip_seconds{namespace="rooms",pod="rel-roomcast-0",peer="2"}'
        values: 0.22x10
      - series: 'roomcast_peer_round_trip_seconds{namespace="rooms",pod="rel-roomcast-0",peer="3"}'
        values: 0.09x10
      - series: 'roomcast_peer_round_trip_max_seconds{namespace="rooms",pod="rel-roomcast-0"}'
        values: 0.1x10
      - series: 'roomcast_peer_round_trip_seconds{namespace="rooms",pod="rel-roomcast-1",peer="2"}'
        values: 0.22x10
      - series: 'roomcast_peer_round_trip_max_seconds{namespace="rooms",pod="rel-roomcast-1"}'
        values: NaN NaN NaN NaN NaN NaN NaN
    promql_expr_test:
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastSlowPeer",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{severity="warning",namespace="rooms",pod="rel-roomcast-0"}', value: 1}

  - name: hidden events are reported until they are restored or deleted
    interval: 1m
    input_series:
      - series: 'roomcast_events_hidden{namespace="rooms",pod="rel-roomcast-0"}'
        values: 0 5x3 0x3
    promql_expr_test:
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastEventsHidden",alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{severity="warning",namespace="rooms"}', value: 1}
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastEventsHidden",alertstate="firing"})
        eval_time: 6m

  - name: a document that has the old secret only during a rotation raises no alert
    interval: 1m
    input_series:
      - series: 'roomcast_document_old_secret{namespace="rooms",pod="rel-roomcast-0"}'
        values: 1x50 0 1x70
    promql_expr_test:
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastDocumentHasOldSecret",alertstate="firing"})
        eval_time: 50m
      - expr: max without (alertname, alertstate) (ALERTS{alertname="RoomcastDocumentHasOldSecret",alertstate="firing"})
        eval_time: 115m
        exp_samples:
          - {labels: '{severity="warning",namespace="rooms"}', value: 1}

  - name: a lost majority raises two critical alerts, however many nodes report it
    interval: 1m
    input_series:
      - series: 'roomcast_ready{namespace="rooms",pod="rel-roomcast-0"}'
        values: 0x10
      - series: 'roomcast_accepting_clients{namespace="rooms",pod="rel-roomcast-0"}'
        values: 0x10
      - series: 'roomcast_voters{namespace="rooms",pod="rel-roomcast-0"}'
        values: 3x10
      - series: 'roomcast_voters_up{namespace="rooms",pod="rel-roomcast-0"}'
        values: 1x10
      - series: 'roomcast_ready{namespace="rooms",pod="rel-roomcast-gateway-a"}'
        values: 0x10
      - series: 'roomcast_accepting_clients{namespace="rooms",pod="rel-roomcast-gateway-a"}'
        values: 0x10
      - series: 'roomcast_voters{namespace="rooms",pod="rel-roomcast-gateway-a"}'
        values: 3x10
      - series: 'roomcast_voters_up{namespace="rooms",pod="rel-roomcast-gateway-a"}'
        values: 1x10
      - series: 'roomcast_ready{namespace="rooms",pod="rel-roomcast-gateway-b"}'
        values: 0x10
      - series: 'roomcast_accepting_clients{namespace="rooms",pod="rel-roomcast-gateway-b"}'
        values: 0x10
      - series: 'roomcast_voters{namespace="rooms",pod="rel-roomcast-gateway-b"}'
        values: 3x10
      - series: 'roomcast_voters_up{namespace="rooms",pod="rel-roomcast-gateway-b"}'
        values: 1x10
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="RoomcastNoQuorum"}', value: 1}
          - {labels: '{alertname="RoomcastNoNodeReady"}', value: 1}

  - name: one isolated node is not critical
    interval: 1m
    input_series:
      - series: 'roomcast_ready{namespace="rooms",pod="rel-roomcast-0"}'
        values: 0x10
      - series: 'roomcast_accepting_clients{namespace="rooms",pod="rel-roomcast-0"}'
        values: 0x10
      - series: 'roomcast_voters{namespace="rooms",pod="rel-roomcast-0"}'
        values: 3x10
      - series: 'roomcast_voters_up{namespace="rooms",pod="rel-roomcast-0"}'
        values: 1x10
      - series: 'roomcast_ready{namespace="rooms",pod="rel-roomcast-1"}'
        values: 1x10
      - series: 'roomcast_accepting_clients{namespace="rooms",pod="rel-roomcast-1"}'
        values: 1x10
      - series: 'roomcast_voters{namespace="rooms",pod="rel-roomcast-1"}'
        values: 3x10
      - series: 'roomcast_voters_up{namespace="rooms",pod="rel-roomcast-1"}'
        values: 2x10
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 8m

  - name: core nodes are critical only without gateways, even if those are not scraped
    interval: 1m
    input_series:
      - series: 'roomcast_ready{namespace="rooms",pod="rel-roomcast-0"}'
        values: 1x10
      - series: 'roomcast_accepting_clients{namespace="rooms",pod="rel-roomcast-0"}'
        values: NaN NaN NaN NaN NaN 0x5
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 4m
      - expr: count by (alertname) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="RoomcastNoNodeReady"}', value: 1}

  - name: gateways that all reject clients are critical
    interval: 1m
    input_series:
      - series: 'roomcast_ready{namespace="rooms",pod="rel-roomcast-0"}'
        values: 1x4
      - series: 'roomcast_accepting_clients{namespace="rooms",pod="rel-roomcast-0"}'
        values: NaN NaN NaN NaN NaN
      - series: 'roomcast_ready{namespace="rooms",pod="rel-roomcast-gateway-a"}'
        values: 1x10
      - series: 'roomcast_accepting_clients{namespace="rooms",pod="rel-roomcast-gateway-a"}'
        values: 0x10
      - series: 'roomcast_voters{namespace="rooms",pod="rel-roomcast-gateway-a"}'
        values: 3x10
      - series: 'roomcast_voters_up{namespace="rooms",pod="rel-roomcast-gateway-a"}'
        values: 3x10
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="RoomcastNoNodeReady"}', value: 1}

  - name: a warning precedes a full state, whose rejections raise one critical alert
    interval: 1m
    input_series:
      - series: 'roomcast_ready{namespace="rooms",pod="rel-roomcast-0"}'
        values: 1x20
      - series: 'roomcast_resource_bytes{namespace="rooms",pod="rel-roomcast-0",resource="state"}'
        values: 65x20
      - series: 'roomcast_resource_max_bytes{namespace="rooms",pod="rel-roomcast-0",resource="state"}'
        values: 100x20
      - series: 'roomcast_failing_namespaces{namespace="rooms",pod="rel-roomcast-0",operation="publish"}'
        values: 0x9 3x10
      - series: 'roomcast_resource_bytes{namespace="rooms",pod="rel-roomcast-1",resource="state"}'
        values: 65x20
      - series: 'roomcast_resource_max_bytes{namespace="rooms",pod="rel-roomcast-1",resource="state"}'
        values: 100x20
      - series: 'roomcast_failing_namespaces{namespace="rooms",pod="rel-roomcast-1",operation="publish"}'
        values: 0x9 3x10
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",severity="warning"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="RoomcastStateFilling"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 8m
      - expr: count by (alertname) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="RoomcastPublishesFailing"}', value: 1}

  - name: a gateway has no state that could fill
    interval: 1m
    input_series:
      - series: 'roomcast_resource_bytes{namespace="rooms",pod="rel-roomcast-gateway-a",resource="state"}'
        values: 65x10
      - series: 'roomcast_resource_max_bytes{namespace="rooms",pod="rel-roomcast-gateway-a",resource="state"}'
        values: 0x10
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",severity="warning"})
        eval_time: 8m

  - name: nothing that a stranger can count up is critical
    interval: 1m
    input_series:
      - series: 'roomcast_ready{namespace="rooms",pod="rel-roomcast-0"}'
        values: 1x30
      - series: 'roomcast_connects_total{namespace="rooms",pod="rel-roomcast-0",result="no_namespace"}'
        values: 0+1000x30
      - series: 'roomcast_tls_handshakes_failed_total{namespace="rooms",pod="rel-roomcast-0",port="peer",reason="x"}'
        values: 0+1000x30
      - series: 'roomcast_backend_waits_total{namespace="rooms",pod="rel-roomcast-0"}'
        values: 0+1000x30
      - series: 'roomcast_webhooks_total{namespace="rooms",pod="rel-roomcast-0",kind="connect",outcome="failed"}'
        values: 0+1000x30
      - series: 'roomcast_token_checks_total{namespace="rooms",pod="rel-roomcast-0",outcome="later"}'
        values: 0+1000x30
      - series: 'roomcast_sessions{namespace="rooms",pod="rel-roomcast-0"}'
        values: 95x30
      - series: 'roomcast_sessions_max{namespace="rooms",pod="rel-roomcast-0"}'
        values: 100x30
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 25m

  - name: an overdue backup raises one alert, with its remedy and its page
    interval: 1m
    input_series:
      - series: 'roomcast_backup_overdue{namespace="rooms",pod="rel-roomcast-0"}'
        values: 1x10
      - series: 'roomcast_backup_overdue{namespace="rooms",pod="rel-roomcast-1"}'
        values: 1x10
    alert_rule_test:
      - alertname: RoomcastBackupOverdue
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, namespace: rooms}
            exp_annotations:
              summary: the last good backup is older than backup-max-age, or none was made in that time
              description: >-
                check the log of the job that makes the backups, and run it again; see
                docs/guides/disks.md#scheduled-backups
              manual: guides/disks.md#scheduled-backups
