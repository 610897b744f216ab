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
          summary: "a replica's state differs from that of the other nodes: acknowledged events were lost elsewhere"
          description: "stop the node that reports this and keep its disk, then replace the node; see docs/guides/disks.md#lost-and-old-disks"
          manual: "guides/disks.md#lost-and-old-disks"
      - alert: RoomcastEventsLost
        expr: "max by (cluster, namespace, job) (increase(roomcast_events_lost_total[5m]) > 0)"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "events are lost, because no member has an intact copy: their readers are told of a gap"
          description: "check the disks of all members; `roomcast status` and the server log name the namespaces, rooms and offsets; see docs/guides/disks.md#damaged-files"
          manual: "guides/disks.md#damaged-files"
      - alert: RoomcastWritesMayBeLost
        expr: "max by (cluster, namespace, job) (roomcast_writes_may_be_lost > 0)"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "damaged disks may have lost the last writes before the nodes stopped: readers are told of a gap"
          description: "check the disks, and repeat the last writes that are missing; this alert ends after 24 hours; see docs/guides/disks.md#damaged-files"
          manual: "guides/disks.md#damaged-files"
      - alert: RoomcastOtherClusterIsOlder
        expr: "max by (cluster, namespace, job) (roomcast_other_cluster > 1)"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "there are two clusters, and the nodes of the younger one have stopped serving"
          description: "move the data directories of the unwanted cluster's nodes aside and restart those nodes: after a restore, these are the nodes that were not restored, and otherwise those of the younger cluster; if the address was reassigned to another cluster on purpose, remove that member (`roomcast remove-node`) or seed; see docs/guides/monitoring.md#two-clusters"
          manual: "guides/monitoring.md#two-clusters"
      - alert: RoomcastOtherCluster
        expr: "max by (cluster, namespace, job) (roomcast_other_cluster == 1)"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "a node of another cluster responds at the address of a member or seed"
          description: "move the data directories of the unwanted cluster's nodes aside and restart those nodes: after a restore, these are the nodes that were not restored, and otherwise those of the younger cluster; if the address was reassigned to another cluster on purpose, remove that member (`roomcast remove-node`) or seed; see docs/guides/monitoring.md#two-clusters"
          manual: "guides/monitoring.md#two-clusters"
      - alert: RoomcastBackupOverdue
        expr: "max by (cluster, namespace, job) (roomcast_backup_overdue > 0)"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "the last good backup is older than backup-max-age, or none was made in that time"
          description: "check the log of the job that makes the backups, and run it again; see docs/guides/disks.md#scheduled-backups"
          manual: "guides/disks.md#scheduled-backups"
      - alert: RoomcastNobodyAnswers
        expr: "absent(roomcast_ready)"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus cannot scrape any node"
          description: "start the nodes, or fix the network path from Prometheus to their API ports; see docs/reference/alerts.md"
          manual: "reference/alerts.md"
      - alert: RoomcastDiskStalled
        expr: "roomcast_log_stalled > 0"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "the disk is stalled: this node accepts no Raft log entries and leads no group"
          description: "check the disk's health, and whether other processes are saturating it; see docs/guides/disks.md#slow-disks"
          manual: "guides/disks.md#slow-disks"
      - alert: RoomcastDiskFull
        expr: "roomcast_log_space_low > 0"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "the disk is nearly full: new writes are rejected"
          description: "free space on the data directory's disk or enlarge it, or apply a lower retention or retention-bytes and run `roomcast config confirm`; if that frees no space within a minute, you must free space or enlarge the disk; see docs/guides/disks.md#full-disks"
          manual: "guides/disks.md#full-disks"
      - alert: RoomcastPeerDown
        expr: "max by (cluster, namespace, job, peer) (roomcast_peer_up < 1)"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "node {{ $labels.peer }} does not respond"
          description: "if the node is running, check its server log and the network to it; otherwise start it, or replace it if its disk is lost; see docs/guides/cluster.md#members"
          manual: "guides/cluster.md#members"
      - alert: RoomcastLinkBroken
        expr: "max by (cluster, namespace, job) (roomcast_broken_links > 0)"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "a link between two running nodes is broken: another member carries their traffic"
          description: "repair the network or the firewall between the two nodes, and keep all members running until then; see docs/guides/monitoring.md#broken-links"
          manual: "guides/monitoring.md#broken-links"
      - alert: RoomcastDiskInDoubt
        expr: "roomcast_disk_in_doubt > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "the disk may hold outdated data: this node does not vote until it has caught up"
          description: "wait for the node to catch up, and start any other node that does not respond; see docs/guides/disks.md#lost-and-old-disks"
          manual: "guides/disks.md#lost-and-old-disks"
      - alert: RoomcastDiskDamaged
        expr: "roomcast_damaged_files > 0"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "a file in the data directory is damaged and not repaired yet"
          description: "a repair normally takes less than a minute; it needs a quorum and free disk space; see docs/guides/disks.md#damaged-files"
          manual: "guides/disks.md#damaged-files"
      - alert: RoomcastEventsMissing
        expr: "max without (group) (roomcast_history_holes > 0)"
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "this node lacks retained events, so they have fewer copies than usual"
          description: "the node fetches them after a snapshot install or a repair; that needs free disk space and a running member that has them; see docs/guides/disks.md#damaged-files"
          manual: "guides/disks.md#damaged-files"
      - alert: RoomcastDamageFound
        expr: "max without (kind) (increase(roomcast_damage_found_total[5m]) > 0 or (roomcast_damage_found_total unless roomcast_damage_found_total offset 5m) > 0 and on (instance) roomcast_build_info offset 5m)"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "this node has found damaged data on its disk"
          description: "the node repairs its files, so do not restart it before that is finished; check the disk's health, and replace the node if the damage recurs; see docs/guides/disks.md#damaged-files"
          manual: "guides/disks.md#damaged-files"
      - alert: RoomcastSlowPeer
        expr: "max without (peer) (roomcast_peer_round_trip_seconds / ignoring (peer) group_left () (roomcast_peer_round_trip_max_seconds > 0) > 1)"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "round trips between nodes exceed the peer-round-trip setting: elections may fail"
          description: "raise peer-round-trip on all nodes, or fix the network between them; see docs/guides/monitoring.md#round-trips"
          manual: "guides/monitoring.md#round-trips"
      - alert: RoomcastNoQuorum
        expr: "max by (cluster, namespace, job) (roomcast_voters_up / (roomcast_voters > 0)) <= 0.5"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "no quorum: at most half of the voters respond, so nothing can be published"
          description: "start the voters that do not respond; see docs/guides/disks.md#when-a-majority-is-lost"
          manual: "guides/disks.md#when-a-majority-is-lost"
      - alert: RoomcastMembershipChangePending
        expr: "max by (cluster, namespace, job) (roomcast_membership_change_pending > 0)"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "a membership change has not finished: the cluster may tolerate fewer failures"
          description: "a change normally finishes within seconds; until it does, keep all members running and do not remove any; see docs/guides/cluster.md#members"
          manual: "guides/cluster.md#members"
      - alert: RoomcastNoLeader
        expr: "max without (group) (roomcast_lease_held < 1)"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "this node has no lease in a group: it disconnects that group's clients"
          description: "make sure that a majority of the voters is running and can reach each other, and that the node's disk is neither stalled nor full; see docs/guides/cluster.md#members"
          manual: "guides/cluster.md#members"
      - alert: RoomcastNoDocument
        expr: "roomcast_document_loaded < 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "this node has no document in effect: it admits no clients, backends or API tokens"
          description: "run `roomcast apply`; use `roomcast apply --create` only if the nodes of a new cluster are waiting to be created; see docs/guides/settings.md#changing-settings"
          manual: "guides/settings.md#changing-settings"
      - alert: RoomcastNotReady
        expr: "roomcast_ready < 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "this node is not ready and accepts no new clients"
          description: "run `roomcast status`, or request `/readyz` on the node's client port, to see the reason; see docs/guides/networking.md#load-balancer"
          manual: "guides/networking.md#load-balancer"
      - alert: RoomcastTwoVoters
        expr: "max by (cluster, namespace, job) (roomcast_voters == 2)"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "the cluster has two voters: it stops if either one fails"
          description: "add a third node; see docs/guides/cluster.md#members"
          manual: "guides/cluster.md#members"
      - alert: RoomcastGatewayDown
        expr: "max by (cluster, namespace, job) (roomcast_gateways_lost > 0)"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "a gateway does not respond: its clients get no events until they reconnect"
          description: "restart the gateway, or fix the network between it and the members; see docs/guides/monitoring.md#lost-gateways"
          manual: "guides/monitoring.md#lost-gateways"
      - alert: RoomcastMemoryHigh
        expr: "roomcast_memory_bytes / (roomcast_memory_max_bytes > 0) > 0.9"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "memory use is above 90% of the limit"
          description: "give the node more memory, or lower retention-bytes or retention-count; see docs/guides/overload.md#finding-the-cause"
          manual: "guides/overload.md#finding-the-cause"
      - alert: RoomcastStateFilling
        expr: "max by (cluster, namespace, job) (roomcast_resource_bytes{resource=\"state\"} / (roomcast_resource_max_bytes > 0) > 0.6)"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "the replicated state takes more than 60% of its memory: from 67%, the largest namespace's events and sessions can be rejected"
          description: "give all members more memory, or retain fewer events; `roomcast status` names the largest namespace; see docs/guides/overload.md#the-memory-limit"
          manual: "guides/overload.md#the-memory-limit"
      - alert: RoomcastOverloaded
        expr: "increase(roomcast_overloads_total[5m]) > 0 or (roomcast_overloads_total unless roomcast_overloads_total offset 5m) > 0 and on (instance) roomcast_build_info offset 5m"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "the resource `{{ $labels.resource }}` is scarce: work waits or is rejected as overloaded"
          description: "slow down the namespace that `roomcast status` names, or give the nodes more memory, more CPU time or faster disks; see docs/guides/overload.md#finding-the-cause"
          manual: "guides/overload.md#finding-the-cause"
      - alert: RoomcastSessionsNearLimit
        expr: "roomcast_sessions / (roomcast_sessions_max > 0) > 0.9"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "this node is above 90% of its connection limit: at the limit, new clients must use other nodes"
          description: "add nodes or gateways, or raise sessions-max and the open file limit; see docs/guides/cluster.md#gateways"
          manual: "guides/cluster.md#gateways"
      - alert: RoomcastBackendAway
        expr: "max by (cluster, namespace, job) (increase(roomcast_backend_waits_total[5m]) > 0)"
        for: 6m
        labels:
          severity: warning
        annotations:
          summary: "clients are waiting for a backend that is not connected"
          description: "start the backend that serves their namespace, and check its log; see docs/reference/grpc.md#when-no-backend-is-connected"
          manual: "reference/grpc.md#when-no-backend-is-connected"
      - alert: RoomcastNamespaceUnserved
        expr: "max by (cluster, namespace, job) (increase(roomcast_connects_total{result=\"no_namespace\"}[5m]) > 10 or (roomcast_connects_total{result=\"no_namespace\"} unless roomcast_connects_total{result=\"no_namespace\"} offset 5m) > 10 and on (instance) roomcast_build_info offset 5m)"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "clients are rejected because no backend or handler serves their namespace: they do not reconnect automatically"
          description: "start the backend of the namespace that `roomcast status` names, or correct the name in the clients; see docs/reference/grpc.md#when-no-backend-is-connected"
          manual: "reference/grpc.md#when-no-backend-is-connected"
      - alert: RoomcastWebhookFailing
        expr: "max by (cluster, namespace, job) (increase(roomcast_webhooks_total{outcome=\"failed\"}[5m]) > 0 or (roomcast_webhooks_total{outcome=\"failed\"} unless roomcast_webhooks_total{outcome=\"failed\"} offset 5m) > 0 and on (instance) roomcast_build_info offset 5m)"
        for: 6m
        labels:
          severity: warning
        annotations:
          summary: "webhook calls to an application are failing"
          description: "check the application's log, and whether it responds within webhook-deadline; see docs/guides/webhooks.md"
          manual: "guides/webhooks.md"
      - alert: RoomcastNoNodeReady
        expr: "max by (cluster, namespace, job) (roomcast_accepting_clients) < 1"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "no node accepts new clients"
          description: "start the nodes or gateways that serve clients; if they are running, `roomcast status` shows why they are not ready or reject handshakes; see docs/guides/monitoring.md#critical-alerts"
          manual: "guides/monitoring.md#critical-alerts"
      - alert: RoomcastConnectsFailing
        expr: "max by (cluster, namespace, job) (roomcast_failing_namespaces{operation=\"connect\"} > 0)"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "clients cannot connect to at least one namespace"
          description: "`roomcast status` names each namespace with its cause; follow the advice of the warning about that cause; see docs/guides/monitoring.md#critical-alerts"
          manual: "guides/monitoring.md#critical-alerts"
      - alert: RoomcastPublishesFailing
        expr: "max by (cluster, namespace, job) (roomcast_failing_namespaces{operation!~\"connect\"} > 0)"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "events cannot be published, or passed to the application, in at least one namespace"
          description: "`roomcast status` names each namespace with its cause; follow the advice of the warning about that cause; see docs/guides/monitoring.md#critical-alerts"
          manual: "guides/monitoring.md#critical-alerts"
      - alert: RoomcastCertificateExpired
        expr: "max by (cluster, namespace, job, port) (roomcast_certificate_remaining_seconds < 0)"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "the certificate of the {{ $labels.port }} port has expired: new connections to it fail"
          description: "write a new certificate to the certificate file; the node reloads it automatically; see docs/guides/networking.md#replacing-a-certificate"
          manual: "guides/networking.md#replacing-a-certificate"
      - alert: RoomcastCertificateExpires
        expr: "roomcast_certificate_remaining_seconds < 604800"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "the certificate of the {{ $labels.port }} port expires within a week"
          description: "write a new certificate to the certificate file; the node reloads it automatically; see docs/guides/networking.md#replacing-a-certificate"
          manual: "guides/networking.md#replacing-a-certificate"
      - alert: RoomcastPeerTlsFailing
        expr: "max without (port) (increase(roomcast_tls_handshakes_failed_total{port=\"peer\"}[5m]) > 10 or (roomcast_tls_handshakes_failed_total{port=\"peer\"} unless roomcast_tls_handshakes_failed_total{port=\"peer\"} offset 5m) > 10 and on (instance) roomcast_build_info offset 5m)"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "TLS handshakes on the peer port are failing, from another node or an unknown host: {{ $labels.reason }}"
          description: "give all nodes the same secret; the server log names the caller and the cause; see docs/guides/networking.md#peer-port"
          manual: "guides/networking.md#peer-port"
      - alert: RoomcastSplitUnfinished
        expr: "max by (cluster, namespace, job) (roomcast_split_unfinished > 0)"
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "a split is unfinished: the namespaces that are moving accept no clients or events"
          description: "`roomcast namespace list` names them; run `roomcast split finish` or `roomcast split abandon` with the old cell in `--api`; see docs/guides/monitoring.md#fences"
          manual: "guides/monitoring.md#fences"
      - alert: RoomcastEventsHidden
        expr: "max by (cluster, namespace, job) (roomcast_events_hidden > 0)"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "a change of retention hides events: they are deleted when its grace period ends"
          description: "to restore the events, apply the previous retention settings again; to delete them now, run `roomcast config confirm`; see docs/guides/monitoring.md#hidden-events"
          manual: "guides/monitoring.md#hidden-events"
      - alert: RoomcastLimitsPending
        expr: "max by (cluster, namespace, job) (roomcast_limits_pending > 0)"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "the document lowers a limit that would evict events: the old limit stays in effect"
          description: "to evict the events, run `roomcast config confirm`; to keep them, put the old limit back and run `roomcast apply`; see docs/guides/settings.md#changing-settings"
          manual: "guides/settings.md#changing-settings"
      - alert: RoomcastDocumentHasOldSecret
        expr: "max by (cluster, namespace, job) (roomcast_document_old_secret > 0)"
        for: 60m
        labels:
          severity: warning
        annotations:
          summary: "the document is encrypted with a cluster secret that is no longer the first"
          description: "when all nodes have the same first secret, run `roomcast apply`; remove the old secret only after that; see docs/guides/settings.md#changing-settings"
          manual: "guides/settings.md#changing-settings"
      - alert: RoomcastFileRefused
        expr: "roomcast_file_refused > 0"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "the changed file for {{ $labels.key }} is invalid: its previous contents stay in effect only until the node restarts"
          description: "look up the error in the node's server log, and correct the file before the node restarts; see docs/guides/settings.md#rejected-files"
          manual: "guides/settings.md#rejected-files"
      - alert: RoomcastTokenKeysMissing
        expr: "max by (cluster, namespace, job, issuer) (roomcast_provider_keys < 1)"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "this node has no keys of the token provider {{ $labels.issuer }}: clients with its tokens cannot connect"
          description: "look up the reason in the node's server log; check jwt-issuers, jwt-jwks-urls, outgoing-ca-file and HTTPS_PROXY; see docs/guides/permissions.md#outages"
          manual: "guides/permissions.md#outages"
      - alert: RoomcastTokenProviderAway
        expr: "max by (cluster, namespace, job) (increase(roomcast_token_checks_total{outcome=\"later\"}[5m]) > 0 or (roomcast_token_checks_total{outcome=\"later\"} unless roomcast_token_checks_total{outcome=\"later\"} offset 5m) > 0 and on (instance) roomcast_build_info offset 5m)"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "a provider of client tokens is unreachable: new clients with its tokens must wait"
          description: "check that the nodes can reach the URLs in jwt-issuers; see docs/guides/permissions.md#outages"
          manual: "guides/permissions.md#outages"
      - alert: RoomcastTokenKeysStale
        expr: "roomcast_provider_unreachable > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "this node cannot fetch the keys of the token provider {{ $labels.issuer }}"
          description: "look up the reason in the node's server log; keys expire one hour after a node last fetched them; see docs/guides/permissions.md#outages"
          manual: "guides/permissions.md#outages"
      - alert: RoomcastDiskFilling
        expr: "roomcast_disk_reserve_bytes / (roomcast_disk_free_bytes > 0) > 0.5"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "free disk space is less than twice the reserve"
          description: "free space on the data directory's disk before the node starts to reject writes; see docs/guides/disks.md#full-disks"
          manual: "guides/disks.md#full-disks"
      - alert: RoomcastTokensRefused
        expr: "max by (cluster, namespace, job, outcome) (increase(roomcast_token_checks_total{outcome!~\"verified|later\"}[5m]) > 10 or (roomcast_token_checks_total{outcome!~\"verified|later\"} unless roomcast_token_checks_total{outcome!~\"verified|later\"} offset 5m) > 10 and on (instance) roomcast_build_info offset 5m)"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "client tokens are being rejected: {{ $labels.outcome }}"
          description: "run `roomcast explain --refused` to list the rejections; for token_expired, have clients pass `auth` as a function that fetches a fresh token; see docs/guides/permissions.md#tokens"
          manual: "guides/permissions.md#tokens"
      - alert: RoomcastApiRefusing
        expr: "increase(roomcast_api_refusals_total[5m]) > 20 or (roomcast_api_refusals_total unless roomcast_api_refusals_total offset 5m) > 20 and on (instance) roomcast_build_info offset 5m"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "requests to the API port are being rejected: token {{ $labels.token }}, {{ $labels.reason }}"
          description: "give the API client a token with the scope that it needs; see docs/reference/http.md#tokens"
          manual: "reference/http.md#tokens"
      - alert: RoomcastResumeWindowCut
        expr: "max by (cluster, namespace, job) (increase(roomcast_resume_window_cuts_total[5m]) > 0)"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "a retention limit evicts events that are younger than resume-window: clients in the busiest rooms may fail to recover their sessions"
          description: "raise retention-count and retention-bytes, or shorten resume-window; the server log names the namespace; see docs/guides/sizing.md#retention"
          manual: "guides/sizing.md#retention"
      - alert: RoomcastRoomRuleCut
        expr: "max by (cluster, namespace, job) (increase(roomcast_room_rule_cuts_total[5m]) > 0)"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "a retention limit evicts events that retention-by-room should retain"
          description: "raise retention-count and retention-bytes; the server log names the namespace; see docs/guides/settings.md#retention-for-specific-rooms"
          manual: "guides/settings.md#retention-for-specific-rooms"
      - alert: RoomcastKeyWindowCut
        expr: "max by (cluster, namespace, job) (increase(roomcast_key_window_cuts_total[5m]) > 0)"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "keys-max evicts idempotency keys that are younger than key-window: a late retry can publish an event twice"
          description: "raise keys-max, or shorten key-window; the server log names the namespace; see docs/guides/sizing.md#retention"
          manual: "guides/sizing.md#retention"
      - alert: RoomcastHandlerPanics
        expr: "increase(roomcast_handler_panics_total[5m]) > 0 or (roomcast_handler_panics_total unless roomcast_handler_panics_total offset 5m) > 0 and on (instance) roomcast_build_info offset 5m"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "an application handler panicked: {{ $labels.handler }}"
          description: "look up the panic message in the node's server log; see docs/guides/rust.md"
          manual: "guides/rust.md"
      - alert: RoomcastLimitReached
        expr: "increase(roomcast_limits_reached_total[5m]) > 0 or (roomcast_limits_reached_total unless roomcast_limits_reached_total offset 5m) > 0 and on (instance) roomcast_build_info offset 5m"
        for: 60m
        labels:
          severity: warning
        annotations:
          summary: "clients are hitting a limit: {{ $labels.limit }}"
          description: "check whether a client is misbehaving; if none is, raise the limit if it has a setting, or lower the clients' load; see docs/guides/overload.md#rate-limits"
          manual: "guides/overload.md#rate-limits"
      - alert: RoomcastClientsFallBehind
        expr: "increase(roomcast_sockets_fell_behind_total[5m]) > 0"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "clients read events too slowly and have to catch up from the Raft log"
          description: "run `roomcast explain --slow` to list the slow clients; see docs/guides/monitoring.md#why-an-event-did-not-arrive"
          manual: "guides/monitoring.md#why-an-event-did-not-arrive"
      - alert: RoomcastRestartPending
        expr: "roomcast_settings_awaiting_restart > 0"
        for: 60m
        labels:
          severity: warning
        annotations:
          summary: "changed settings in a node's configuration file wait for a restart"
          description: "restart the nodes that `roomcast status` names, one at a time, or undo the change; see docs/guides/settings.md#changing-settings"
          manual: "guides/settings.md#changing-settings"
