# Alertmanager's grouping and inhibition for alerts.yml. Add your integrations to the two receivers, or copy the
# inner route and the inhibition into your own configuration. See docs/operate/monitoring.md, "Alerts".
route:
  receiver: thsm-ticket
  routes:
    - matchers: ['alertname=~"Thsm.*"']
      receiver: thsm-ticket
      # A fault of 2,000 zones is one notification, and a sign of an attack never joins that of an outage.
      group_by: [cluster, alertname]
      repeat_interval: 24h
      routes:
        - matchers: ['severity="page"']
          receiver: thsm-page
          # Long enough for ThsmOutage to arrive, and short enough for a page within five minutes.
          group_wait: 10s
          group_interval: 30s
          repeat_interval: 4h

inhibit_rules:
  - source_matchers: ['alertname="ThsmOutage"']
    target_matchers: ['thsm_part_of="outage"']
    equal: [cluster]

receivers:
  - name: thsm-page
  - name: thsm-ticket
