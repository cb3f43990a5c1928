# Prometheus alerting rules for Threshold HSM. Add this file to rule_files. docs/reference/metrics.md describes the metrics.
# Severity "page": signing is about to stop, has stopped, or cannot be trusted. Severity "ticket": act within days.
# A page that a reboot could cause waits at least three minutes.
# The rules keep your targets' labels. If you have several clusters, give every target a label "cluster".
# ThsmOutage stands for the alerts with thsm_part_of="outage", which alertmanager.yml inhibits. An alert about the
# audit, a guard or the history must never have that value: an attacker could hide it behind an outage.
groups:
  - name: threshold-hsm
    interval: 15s
    rules:
      - alert: ThsmZoneFailing
        # A report arrives every 80 s, so one bad report is not enough, and a lasting fault pages within five minutes.
        expr: max without (instance, state) (thsm_cluster_zone_state{state="failing"}) > 0
        for: 2m
        labels: { severity: page, thsm_part_of: outage }
        annotations:
          summary: "The zone {{ $labels.zone }} on {{ $labels.machine }} does not validate"
          command: thsm status
          manual: docs/reference/status.md#zones
      - alert: ThsmZoneExpiring
        expr: max without (instance, state) (thsm_cluster_zone_state{state="expiring"}) > 0
        for: 3m
        labels: { severity: page, thsm_part_of: outage }
        annotations:
          summary: "The RRSIGs of {{ $labels.zone }} on {{ $labels.machine }} are not being renewed"
          command: thsm status
          manual: docs/reference/status.md#zones
      - alert: ThsmZoneUnchecked
        # A check that fails as a whole cannot name its zones.
        expr: >
          max without (instance, state) (thsm_cluster_zones{state=~"unknown|unchecked"}) > 0
          or max without (instance, code) (thsm_cluster_warnings{code="zone-check-fails"}) > 0
        for: 3m
        labels: { severity: page, thsm_part_of: outage }
        annotations:
          summary: 'Zones on {{ or $labels.machine "a name server" }} have no recent check, and could fail unnoticed'
          command: thsm status
          manual: docs/reference/status.md#zones
      - alert: ThsmRolloverBlocked
        # A new key may need every node, so this must outlast a reboot of all nodes in turn.
        expr: max without (instance, code) (thsm_cluster_warnings{code="rollover-blocked"}) > 0
        for: 30m
        labels: { severity: page }
        annotations:
          summary: "No key can be generated, so the next rollover will stop its zone"
          command: thsm status
          manual: docs/keys/keys.md#generate-a-key-while-nodes-are-down
      - alert: ThsmKeysRunOut
        expr: min without (instance, zone) (thsm_cluster_zone_keys_end_timestamp_seconds) - time() < 14 * 86400
        for: 15m
        labels: { severity: page }
        annotations:
          summary: "Knot on {{ $labels.machine }} has no RSA key for a rollover that is due within 14 days"
          command: thsm status
          manual: docs/keys/rsa-in-advance.md
      - alert: ThsmCannotSign
        expr: thsm_client_spare_nodes < 0 unless ignoring (client) thsm_client_connected == 0
        for: 3m
        labels: { severity: page, thsm_part_of: outage }
        annotations:
          summary: "{{ $labels.instance }} has too few nodes to sign with at least one key (spare nodes: {{ $value }})"
          command: thsm status
          manual: docs/repair/troubleshooting.md#a-node-is-down
      - alert: ThsmNoReserve
        expr: thsm_client_spare_nodes == 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "If one more node fails, {{ $labels.instance }} cannot sign with at least one key"
          command: thsm status
          manual: docs/repair/troubleshooting.md#a-node-is-down
      - alert: ThsmCallsFail
        # Knot ends a signing run at its first error, so one failure must be enough. If the signer does not try again
        # after the repair, ThsmZoneExpiring follows.
        expr: >
          increase(thsm_client_failures_total{code=~"ERR_(QUORUM_NOT_REACHED|DEADLINE|BROKER.*|STREAM_FULL|COMBINE_FAILED|EXPIRED|AUDIT_MISMATCH|INTERNAL)"}[3m]) > 0
        labels:
          severity: page
          thsm_part_of: '{{ if ne $labels.code "ERR_AUDIT_MISMATCH" }}outage{{ else }}audit{{ end }}'
        annotations:
          summary: "A signing call has failed with {{ $labels.code }} on {{ $labels.instance }} in the last three minutes"
          command: thsm doctor
          manual: docs/reference/errors.md#error-codes
      - alert: ThsmStatusFails
        # A result that is too old is left to ThsmStatusStale.
        expr: thsm_cluster_signing == 0 unless time() - thsm_cluster_status_timestamp_seconds > 240
        for: 4m
        labels: { severity: page, thsm_part_of: outage }
        annotations:
          summary: "The last status check on {{ $labels.instance }} found that a key or a name server cannot sign, or could not confirm that signing works"
          command: thsm status
          manual: docs/operate/monitoring.md#status
      - alert: ThsmStatusStale
        # Only the status check sees the faults of a name server. This pages five minutes after the last one,
        # whether its target is down or the check hangs.
        # "up" names a cluster whose last check has left the window.
        expr: >
          group without (instance) (
            max_over_time(thsm_cluster_status_timestamp_seconds[10m])
            or up{job=~"thsm-monitor.*"}
            or up and max_over_time(thsm_cluster_status_timestamp_seconds[7d])
          )
          unless time() - max without (instance) (max_over_time(thsm_cluster_status_timestamp_seconds[10m])) <= 240
          or absent_over_time(thsm_cluster_status_timestamp_seconds[10m])
          unless on () (up{job=~"thsm-monitor.*"} or up and max_over_time(thsm_cluster_status_timestamp_seconds[7d]))
        for: 1m
        labels: { severity: page, thsm_part_of: outage }
        annotations:
          summary: "There is no recent status check, so a zone could fail unnoticed"
          command: systemctl status thsm-monitor
          manual: docs/operate/monitoring.md#alerts
      - alert: ThsmKskUnchecked
        expr: time() - thsm_ksk_checked_timestamp_seconds > 300
        for: 3m
        labels: { severity: page, thsm_part_of: outage }
        annotations:
          summary: "The requests for KSKs are not being checked, so a stray signature could stay unnoticed"
          command: thsm audit ksk
          manual: docs/operate/accounting.md#findings
      - alert: ThsmKskFinding
        # Status also has the findings of an auditor that is not scraped. Its report outlasts an acknowledgement.
        expr: >
          max without (instance) (thsm_ksk_findings) > 0
          or max without (instance) (thsm_cluster_warnings{code="ksk-finding"}) > 0
          unless on (cluster) max_over_time(thsm_ksk_findings[10m]) > 0
        labels: { severity: page }
        annotations:
          summary: "The auditor cannot account for a KSK: {{ $labels.code }}{{ with $labels.client }}, client {{ . }}{{ end }}"
          command: thsm audit ksk
          manual: docs/repair/incidents.md#a-ksk-has-signed-something-unknown
      - alert: ThsmStatusPages
        # This outlasts a reboot and the first report after it, and still pages for a lost quorum within five minutes.
        expr: max without (instance) (thsm_cluster_paging_warnings{code!~"archive-overdue|archive-behind|ksk-finding"}) > 0
        for: 3m30s
        labels: { severity: page, thsm_part_of: outage }
        annotations:
          summary: "thsm status reports the urgent warning {{ $labels.code }}"
          command: thsm status
          manual: docs/reference/status.md#warnings
      - alert: ThsmStatusWarns
        expr: max without (instance) (thsm_cluster_warnings{code!~"archive-overdue|archive-behind|approvals-end|zone-(failing|expiring|unchecked|check-fails)"}) > 0
        for: 2h
        labels: { severity: ticket }
        annotations:
          summary: "thsm status has reported the warning {{ $labels.code }} for two hours"
          command: thsm status
          manual: docs/operate/monitoring.md#status
      - alert: ThsmNatsServerDown
        expr: max without (instance, job) (thsm_node_nats_servers_away) > 0 or max without (instance, job) (thsm_cluster_servers_away) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "A NATS server is down or stores nothing; signing stops without a majority of the servers"
          command: thsm status
          manual: docs/repair/troubleshooting.md#nats-is-unreachable
      - alert: ThsmShareUnusable
        expr: thsm_node_unusable_shares{cause!="rate-limited"} > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot use {{ $value }} of its key shares ({{ $labels.cause }}); do not restart it before you have run thsm status"
          command: thsm status
          manual: docs/reference/status.md#margins
      - alert: ThsmNodeFault
        expr: thsm_node_faults{code!="server-away"} > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The self-check of {{ $labels.instance }} reports {{ $labels.code }}"
          command: thsm status
          manual: docs/reference/status.md#margins
      - alert: ThsmClusterFileDiffers
        expr: max without (instance) (thsm_client_node_cluster_file_differs) == 1
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "Node {{ $labels.node }} and a name server use different versions of cluster.toml"
          command: thsm status
          manual: docs/reference/status.md#warnings
      - alert: ThsmKeysNotMoved
        expr: max without (instance) (thsm_client_keys_on_retired_nodes) > 0
        for: 2h
        labels: { severity: ticket }
        annotations:
          summary: "Retired nodes still hold valid shares of {{ $value }} keys"
          command: thsm key redeal --all
          manual: docs/operate/members.md#replace-a-node
      - alert: ThsmKeyDestroyed
        # Every rollover ends by destroying a key. Where status watches zones, it pages for a key that one still needs.
        expr: >
          max without (instance) (thsm_client_destroyed_keys - min_over_time(thsm_client_destroyed_keys[1d])) > 0
          unless on (cluster) max_over_time(thsm_cluster_zones[1h])
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} keys were destroyed in the last day; if that was not intended, revive them within the deletion delay"
          command: thsm key list --destroyed
          manual: docs/keys/keys.md#revive-a-destroyed-key
      - alert: ThsmGuardPending
        expr: max without (instance) (thsm_node_pending_guards) > 0
        labels: { severity: page }
        annotations:
          summary: "A node has seen a new guard on the authority of the {{ $labels.authority }}; if nobody ordered it, veto and reject it within the delay"
          command: thsm node approve
          manual: docs/operate/monitoring.md#guarded-keys
      - alert: ThsmApprovalsEnd
        expr: max without (instance, code) (thsm_cluster_warnings{code="approvals-end"}) > 0
        labels: { severity: ticket }
        annotations:
          summary: "A zone needs its next SKR within 21 days; hold the next ceremony"
          command: thsm status
          manual: docs/operate/monitoring.md#guarded-keys
      - alert: ThsmApprovalsEndSoon
        expr: min without (instance) (thsm_cluster_approvals_renew_timestamp_seconds) - time() < 7 * 86400
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.zone }} needs its next SKR within 7 days, or is overdue"
          command: thsm status
          manual: docs/operate/monitoring.md#guarded-keys
      - alert: ThsmSlow
        expr: >
          histogram_quantile(0.95, rate(thsm_client_call_duration_seconds_bucket[10m])) > 5
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "The 95th percentile of signing latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          command: thsm status
          manual: docs/operate/monitoring.md#status
      - alert: ThsmDown
        expr: up{job=~"thsm-.*"} == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }} on {{ $labels.instance }} is down or unreachable"
          command: thsm doctor
          manual: docs/repair/troubleshooting.md#a-node-that-does-not-start
      - alert: ThsmNodeNotServing
        expr: thsm_node_serving == 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Node {{ $labels.node }} is running but not serving requests: it is waiting for NATS or for free disk space"
          command: thsm doctor
          manual: docs/repair/troubleshooting.md#a-node-that-does-not-start
      - alert: ThsmHistoryBroken
        expr: thsm_node_halted == 1
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} refuses to sign because the streams differ from what it read earlier"
          command: thsm status
          manual: docs/repair/incidents.md#the-audit-log-was-altered
      - alert: ThsmCulprit
        expr: max without (instance) (thsm_client_node_culprit) == 1
        labels: { severity: page }
        annotations:
          summary: "Signed messages prove that node {{ $labels.node }} misbehaved"
          command: thsm status
          manual: docs/repair/incidents.md#a-misbehaving-node
      - alert: ThsmNatsLost
        expr: thsm_client_connected == 0 or thsm_node_connected == 0
        for: 3m
        labels: { severity: page, thsm_part_of: outage }
        annotations:
          summary: "{{ $labels.instance }} cannot reach any NATS server"
          command: thsm doctor
          manual: docs/repair/troubleshooting.md#nats-is-unreachable
      - alert: ThsmClockOff
        expr: max without (instance) (abs(thsm_client_node_clock_offset_seconds)) > 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The clock of node {{ $labels.node }} is off by {{ $value | humanizeDuration }}; signing stops at 30 s"
          command: thsm doctor
          manual: docs/operate/monitoring.md#clocks
      - alert: ThsmStreamFills
        expr: >
          min without (instance, job) (thsm_stream_room_seconds) < 14 * 86400
          or max without (instance, job) (thsm_stream_size_bytes / thsm_stream_limit_bytes unless thsm_stream_evicts == 1) > 0.8
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.stream }} is over 80 % full or will be full within 14 days; a full stream can stop signing"
          command: thsm status
          manual: docs/operate/storage.md#stream-capacity
      - alert: ThsmStreamFull
        expr: max without (instance, job) (thsm_stream_size_bytes / thsm_stream_limit_bytes unless thsm_stream_evicts == 1) > 0.95
        labels: { severity: page, thsm_part_of: outage }
        annotations:
          summary: "{{ $labels.stream }} is {{ $value | humanizePercentage }} full"
          command: thsm status
          manual: docs/repair/troubleshooting.md#a-full-stream
      - alert: ThsmArchiveBehind
        expr: max without (instance, job) (thsm_stream_unarchived_ratio) >= 0.5
        for: 15m
        labels: { severity: page }
        annotations:
          summary: "Entries that are not archived take {{ $value | humanizePercentage }} of {{ $labels.stream }}"
          command: thsm audit archive --now
          manual: docs/operate/storage.md#what-is-not-yet-archived
      - alert: ThsmArchiveOverdue
        expr: max without (instance, code) (thsm_cluster_warnings{code="archive-overdue"}) > 0
        for: 2h
        labels: { severity: page }
        annotations:
          summary: "An archiving auditor has no recent receipt, so the streams are not trimmed"
          command: thsm status
          manual: docs/operate/storage.md#archiving-auditors
      - alert: ThsmCertificateEnds
        expr: thsm_certificate_end_timestamp_seconds - time() < 30 * 86400
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: '{{ if eq $labels.certificate "ca" }}The CA{{ else }}A certificate{{ end }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}'
          command: thsm cluster {{ if eq $labels.certificate "ca" }}change --new-ca{{ else }}renew{{ end }}
          manual: docs/operate/credentials.md#warnings
      - alert: ThsmRecordWaits
        expr: min_over_time(thsm_client_unstored_messages[15m]) > 0 or min_over_time(thsm_node_unpublished_messages[15m]) > 100
        labels: { severity: ticket }
        annotations:
          summary: "Messages from {{ $labels.instance }} have been waiting for 15 minutes to be stored in NATS"
          command: thsm status
          manual: docs/repair/troubleshooting.md#a-full-stream
      - alert: ThsmAuditFinding
        expr: thsm_audit_findings > 0
        labels: { severity: page }
        annotations:
          summary: "The last audit reported {{ $value }} findings"
          command: thsm audit verify
          manual: docs/reference/errors.md#audit-findings
      - alert: ThsmAuditOld
        expr: time() - thsm_audit_end_timestamp_seconds > 2 * 86400
        labels: { severity: page }
        annotations:
          summary: "The audit log has not been verified for {{ $value | humanizeDuration }}"
          command: thsm audit archive --now
          manual: docs/operate/audit.md#the-daily-audit
      # These come last, so that they see the other alerts of the same evaluation.
      - alert: ThsmOutage
        # Alertmanager notifies whenever a group changes, and the symptoms of an outage come and go over minutes.
        # This alert stays the same from the first that fires until none is even pending.
        expr: >
          group without (alertstate, alertname, thsm_part_of, instance, job, client, code, machine, stream, zone) (
            ALERTS{thsm_part_of="outage", alertstate="firing"}
          )
          or group without (alertstate, alertname, thsm_part_of, instance, job, client, code, machine, stream, zone) (
            last_over_time(ALERTS{thsm_part_of="outage"}[40s])
          ) and ignoring (alertname, alertstate) ALERTS{alertname="ThsmOutage"}
        labels: { severity: page }
        annotations:
          summary: >-
            {{ with printf `thsm_cluster_next_step{cluster=%q}` $labels.cluster | query }}Next: {{ . | first | label "step" }}.
            {{- else }}Signing or a zone needs attention.{{ end }}
            {{- range printf `count by (alertname, machine, code) (ALERTS{thsm_part_of="outage", alertstate="firing", cluster=%q})` $labels.cluster | query }}
            {{ .Labels.alertname }}{{ with .Labels.code }} {{ . }}{{ end }}{{ with .Labels.machine }} on {{ . }}{{ end }} ({{ .Value }})
            {{- end }}
          command: thsm status
          manual: docs/operate/monitoring.md#one-page-for-each-outage
      - alert: ThsmOutageGrows
        # A lasting fault, such as a dead standby, must not hide a new one. ALERTS_FOR_STATE is an alert's starting time.
        expr: >
          max without (alertname, thsm_part_of) (label_replace(
            ALERTS_FOR_STATE{thsm_part_of="outage"} and ignoring (alertstate) ALERTS{alertstate="firing"},
            "symptom", "$1", "alertname", "(.*)"
          ))
          > ignoring (symptom, alertname, thsm_part_of, instance, job, client, code, machine, stream, zone) group_left ()
          ALERTS_FOR_STATE{alertname="ThsmOutage"} + 600
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.symptom }} has begun during an outage"
          command: thsm status
          manual: docs/operate/monitoring.md#one-page-for-each-outage
