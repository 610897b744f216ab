# Alert rules for Prometheus, as `roomcast alerts` prints them.
groups:
  - name: roomcast
    rules:
      - alert: RoomcastReplicasDiffer
        expr: "roomcast_replicas_differ > 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the state differs from the other nodes': acknowledged events were lost elsewhere"
          description: "stop this node and keep its disk; then replace it; see docs/operations.md#lost-and-old-disks"
      - alert: RoomcastOtherClusterIsOlder
        expr: "roomcast_other_cluster > 1"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "there are two clusters, and the nodes of the younger one have stopped serving"
          description: "move the data directories of the younger cluster's nodes aside and restart them, so that they join the older cluster; if the address was given to another cluster on purpose, remove that member (`roomcast remove-node`) or seed; see docs/observing.md#two-clusters"
      - alert: RoomcastOtherCluster
        expr: "roomcast_other_cluster == 1"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "a node of another cluster responds at the address of a member or seed"
          description: "move the data directories of the younger cluster's nodes aside and restart them, so that they join the older cluster; if the address was given to another cluster on purpose, remove that member (`roomcast remove-node`) or seed; see docs/observing.md#two-clusters"
      - alert: RoomcastNobodyAnswers
        expr: "absent(roomcast_ready)"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "no node answers Prometheus"
          description: "start the nodes, or mend the way from Prometheus to their API ports; see docs/operations.md#alerts"
      - alert: RoomcastDiskStalled
        expr: "roomcast_log_stalled > 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the disk does not keep up: this node takes no entries and leads no group"
          description: "look at the disk, or at who else uses it; see docs/disks.md"
      - alert: RoomcastDiskFull
        expr: "roomcast_log_space_low > 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the disk is nearly full: nothing new is written to it"
          description: "free or grow the data directory's disk, or lower retention or retention-bytes; if that frees no space within a minute, only freeing or growing the disk helps; see docs/operations.md#full-disks"
      - alert: RoomcastPeerDown
        expr: "roomcast_peer_up < 1"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "node {{ $labels.node }} does not answer"
          description: "read its log and start it again; if it has moved, tell the others where it is; if its disk is lost, a new node takes its place; see docs/operations.md#addresses"
      - alert: RoomcastDiskInDoubt
        expr: "roomcast_disk_in_doubt > 0"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "the disk may be an old one: this node does not vote before it has caught up"
          description: "wait while the other nodes answer; start those that do not; see docs/operations.md#lost-and-old-disks"
      - alert: RoomcastSlowPeer
        expr: "roomcast_peer_round_trip_seconds / ignoring (node) group_left roomcast_peer_round_trip_max_seconds > 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "round trips between nodes exceed the peer-round-trip setting: elections may fail"
          description: "raise peer-round-trip on all nodes, or fix the network between them; see docs/observing.md#round-trips"
      - alert: RoomcastNoQuorum
        expr: "roomcast_voters_up / roomcast_voters <= 0.5"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "half of the voting nodes or fewer answer: nothing can be published"
          description: "start the nodes that do not answer; see docs/operations.md#when-a-majority-is-lost"
      - alert: RoomcastMembershipChangePending
        expr: "roomcast_membership_change_pending > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "a membership change has not finished: the cluster may tolerate fewer failures"
          description: "it normally finishes within seconds; until then, keep all members running and do not remove one; see docs/operations.md#members"
      - alert: RoomcastNoLeader
        expr: "roomcast_lease_held < 1"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "this node has no lease in a group: it sends that group's clients away"
          description: "more than half of the voting nodes must run and reach each other, and this node's disk must keep up; see docs/operations.md#members"
      - alert: RoomcastNotReady
        expr: "roomcast_ready < 1"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "this node takes no new clients"
          description: "`/readyz` of its client port and `roomcast status` say why; see docs/operations.md#balancer"
      - alert: RoomcastTwoVoters
        expr: "roomcast_voters == 2"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "the cluster has two voters: it stops if either one fails"
          description: "add a third node; see docs/operations.md#members"
      - alert: RoomcastGatewayDown
        expr: "roomcast_gateways_lost > 0"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "a gateway does not respond: its clients get no events until they reconnect"
          description: "restart the gateway, or fix the network between it and the members; see docs/observing.md#lost-gateways"
      - alert: RoomcastMemoryHigh
        expr: "roomcast_memory_bytes / roomcast_memory_max_bytes > 0.9"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "memory is nearly used up"
          description: "give the node more memory, or keep less: retention-bytes, retention-count; see docs/operations.md#limits"
      - alert: RoomcastSessionsNearLimit
        expr: "roomcast_sessions / roomcast_sessions_max > 0.9"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "nearly as many sessions as this node takes: new clients are sent elsewhere"
          description: "add nodes or gateways, or raise sessions-max and the limit of open files; see docs/operations.md#gateways"
      - alert: RoomcastBackendAway
        expr: "increase(roomcast_backend_waits_total[5m]) > 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "clients wait for a backend that is away"
          description: "start the program that serves their namespace, and read its log; see docs/grpc.md#when-no-backend-is-there"
      - alert: RoomcastNamespaceUnserved
        expr: "increase(roomcast_connects_total{result=\"no_namespace\"}[5m]) > 0 or (roomcast_connects_total{result=\"no_namespace\"} unless roomcast_connects_total{result=\"no_namespace\"} offset 5m) > 0 and on (instance) roomcast_build_info offset 5m"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "clients ask for a namespace that nobody serves, and do not come back by themselves"
          description: "start its program, or mend the namespace's name in the clients; see docs/grpc.md#when-no-backend-is-there"
      - alert: RoomcastWebhookFailing
        expr: "increase(roomcast_webhooks_total{outcome=\"failed\"}[5m]) > 0 or (roomcast_webhooks_total{outcome=\"failed\"} unless roomcast_webhooks_total{outcome=\"failed\"} offset 5m) > 0 and on (instance) roomcast_build_info offset 5m"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "an application does not answer its webhooks"
          description: "look at the application's log, and at webhook-deadline; see docs/webhooks.md"
      - alert: RoomcastCertificateExpires
        expr: "roomcast_certificate_remaining_seconds < 604800"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the certificate of the {{ $labels.port }} port expires within a week, or has expired"
          description: "put a new one into its file: it is read again by itself; see docs/operations.md#when-a-certificate-changes"
      - alert: RoomcastPeerTlsFailing
        expr: "increase(roomcast_tls_handshakes_failed_total{port=\"peer\"}[5m]) > 10 or (roomcast_tls_handshakes_failed_total{port=\"peer\"} unless roomcast_tls_handshakes_failed_total{port=\"peer\"} offset 5m) > 10 and on (instance) roomcast_build_info offset 5m"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "a node or a stranger fails to connect to the peer port: {{ $labels.reason }}"
          description: "compare the certificates of the nodes; see docs/operations.md#between-the-nodes"
      - alert: RoomcastFileRefused
        expr: "roomcast_file_refused > 0"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "the changed file of {{ $labels.key }} is wrong: what it said before stays in force"
          description: "the node's log says what is wrong with it; see docs/operations.md#settings"
      - alert: RoomcastTokenProviderAway
        expr: "increase(roomcast_token_checks_total{outcome=\"later\"}[5m]) > 0 or (roomcast_token_checks_total{outcome=\"later\"} unless roomcast_token_checks_total{outcome=\"later\"} offset 5m) > 0 and on (instance) roomcast_build_info offset 5m"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "the provider of clients' tokens is away: its new clients wait"
          description: "look whether the nodes reach the addresses in jwt-issuers; see docs/permissions.md#tokens"
      - alert: RoomcastDiskFilling
        expr: "roomcast_disk_reserve_bytes / roomcast_disk_free_bytes > 0.5"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "the disk has less than twice its reserve left"
          description: "make room on the data directory's disk before nothing new is written; see docs/operations.md#full-disks"
      - alert: RoomcastTokensRefused
        expr: "increase(roomcast_token_checks_total{outcome!~\"verified|later\"}[5m]) > 10 or (roomcast_token_checks_total{outcome!~\"verified|later\"} unless roomcast_token_checks_total{outcome!~\"verified|later\"} offset 5m) > 10 and on (instance) roomcast_build_info offset 5m"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "clients bring tokens that are not taken: {{ $labels.outcome }}"
          description: "`roomcast explain --refused` lists them; for token_expired, clients give `auth` as a function that fetches a fresh token; see docs/permissions.md#tokens"
      - alert: RoomcastApiRefusing
        expr: "increase(roomcast_api_refusals_total[5m]) > 20 or (roomcast_api_refusals_total unless roomcast_api_refusals_total offset 5m) > 20 and on (instance) roomcast_build_info offset 5m"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "a program is refused at the API port: token {{ $labels.token }}, {{ $labels.reason }}"
          description: "give it a token with the scope that it needs; see docs/http.md#tokens"
      - alert: RoomcastHandlerPanics
        expr: "increase(roomcast_handler_panics_total[5m]) > 0 or (roomcast_handler_panics_total unless roomcast_handler_panics_total offset 5m) > 0 and on (instance) roomcast_build_info offset 5m"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "handlers of the application panic: {{ $labels.handler }}"
          description: "the node's log has the panic's words; see docs/rust.md"
      - alert: RoomcastLimitReached
        expr: "increase(roomcast_limits_reached_total[5m]) > 0 or (roomcast_limits_reached_total unless roomcast_limits_reached_total offset 5m) > 0 and on (instance) roomcast_build_info offset 5m"
        for: 60m
        labels:
          severity: warning
        annotations:
          summary: "clients are held back by a limit: {{ $labels.limit }}"
          description: "somebody does too much, or the limit is too low; see docs/operations.md#floods"
      - alert: RoomcastClientsFallBehind
        expr: "increase(roomcast_sockets_fell_behind_total[5m]) > 0"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "clients do not keep up with their rooms, and catch up from the log"
          description: "`roomcast explain --slow` lists them; see docs/observing.md#why-did-it-not-arrive"
      - alert: RoomcastSettingsDiffer
        expr: "roomcast_settings_differing > 0"
        for: 1440m
        labels:
          severity: warning
        annotations:
          summary: "this node's own configuration has other settings than are in force"
          description: "`roomcast status` names them; give all nodes the same, and the newest counts; see docs/operations.md#changing-settings"
