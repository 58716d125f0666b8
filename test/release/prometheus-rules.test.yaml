# Input for `promtool test rules`, which metrics.test.ts runs.
rule_files: [../../deploy/prometheus-rules.yaml]
tests:
  - name: a stack alerts across a change of reason, unless it is held or its node is unreachable
    interval: 1m
    input_series:
      - series: windlass_stack_condition{stack="shop",node="local",type="Ready",status="False",reason="Unhealthy"}
        values: 1x9 stale
      - series: windlass_stack_condition{stack="shop",node="local",type="Ready",status="Unknown",reason="Progressing"}
        values: _x10 1x20
      - series: windlass_stack_condition{stack="wiki",node="local",type="Ready",status="Unknown",reason="Suspended"}
        values: "1x30"
      - series: windlass_stack_condition{stack="a@edge",node="edge",type="Ready",status="Unknown",reason="EngineUnreachable"}
        values: "1x30"
      - { series: 'windlass_stack_held{stack="shop",node="local"}', values: "0x30" }
      - { series: 'windlass_stack_held{stack="wiki",node="local"}', values: "1x30" }
      - { series: 'windlass_node_reachable{node="edge"}', values: "0x30" }
    alert_rule_test:
      - { eval_time: 14m, alertname: WindlassStackNotReady }
      - eval_time: 16m
        alertname: WindlassStackNotReady
        exp_alerts:
          - exp_labels: { stack: shop, node: local, severity: warning }
            exp_annotations: { summary: Stack shop is not ready }
      - eval_time: 16m
        alertname: WindlassNodeUnreachable
        exp_alerts:
          - exp_labels: { node: edge, severity: critical }
            exp_annotations: { summary: Node edge is unreachable }

  - name: a service that is down alerts although its stack is held, unless it was stopped on purpose
    interval: 1m
    input_series:
      - series: windlass_stack_condition{stack="shop",node="local",type="Healthy",status="False",reason="CrashLoop"}
        values: "1x30"
      - series: windlass_stack_condition{stack="wiki",node="local",type="Healthy",status="False",reason="Stopped"}
        values: "1x30"
      - { series: 'windlass_stack_held{stack="shop",node="local"}', values: "1x30" }
    alert_rule_test:
      - eval_time: 6m
        alertname: WindlassStackUnhealthy
        exp_alerts:
          - exp_labels: { stack: shop, node: local, severity: critical }
            exp_annotations: { summary: A service of stack shop is down }

  - name: only an overdue or failing backup alerts
    interval: 1m
    input_series:
      - { series: 'windlass_backup_state{stack="db",state="overdue"}', values: "1x30" }
      - { series: 'windlass_backup_state{stack="wiki",state="ok"}', values: "1x30" }
    alert_rule_test:
      - eval_time: 16m
        alertname: WindlassBackupFailing
        exp_alerts:
          - exp_labels: { stack: db, severity: critical }
            exp_annotations: { summary: The backup of db is failing or overdue }

  - name: data without an archive alerts, unless its stack has opted out
    interval: 1m
    input_series:
      - { series: 'windlass_protection_state{stack="db",state="never"}', values: "1x70" }
      - { series: 'windlass_protection_state{stack="cache",state="off"}', values: "1x70" }
    alert_rule_test:
      - eval_time: 61m
        alertname: WindlassDataUnprotected
        exp_alerts:
          - exp_labels: { stack: db, severity: warning }
            exp_annotations: { summary: The data of db is not fully protected; run windlass doctor }
