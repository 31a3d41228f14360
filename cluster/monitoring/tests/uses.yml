# For `promtool test rules`: the alerts about uses, with their real durations. One value is one minute.

rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  - name: a short failure is no alert, but a lasting one is, even among many refusals
    interval: 1m
    input_series:
      - {series: 'conclave_uses_total{job="conclave", instance="a", outcome="done"}', values: 0+600x40}
      - {series: 'conclave_uses_total{job="conclave", instance="a", outcome="refused"}', values: 0+60000x40}
      - {series: 'conclave_uses_total{job="conclave", instance="a", outcome="failed"}', values: 0 0 600x17 660+60x9 1200x10}
    promql_expr_test:
      - expr: &UsesFail 'sum without (alertstate, job) (ALERTS{alertname="ConclaveUsesFail", alertstate="firing"})'
        eval_time: 7m
        exp_samples: []
      - {expr: *UsesFail, eval_time: 24m, exp_samples: []}
      - expr: *UsesFail
        eval_time: 27m
        exp_samples:
          - {labels: '{alertname="ConclaveUsesFail", severity="critical"}', value: 1}
      - {expr: *UsesFail, eval_time: 33m, exp_samples: []}

  - name: clients try a sealed node first
    interval: 1m
    input_series:
      - {series: 'conclave_uses_total{job="conclave", instance="a", outcome="failed"}', values: 0+600x10}
      - {series: 'conclave_seal{job="conclave", instance="a", state="unsealed"}', values: 0x10}
      - {series: 'conclave_uses_total{job="conclave", instance="b", outcome="done"}', values: 0+600x10}
    promql_expr_test:
      - {expr: *UsesFail, eval_time: 10m, exp_samples: []}

  - name: few uses fail, and then nobody calls
    interval: 1m
    input_series:
      - {series: 'conclave_uses_total{job="conclave", instance="a", outcome="done"}', values: 0+600x10 6000x10}
      - {series: 'conclave_uses_total{job="conclave", instance="a", outcome="failed"}', values: 0+20x10 200x10}
    promql_expr_test:
      - {expr: *UsesFail, eval_time: 10m, exp_samples: []}
      - {expr: *UsesFail, eval_time: 20m, exp_samples: []}

  - name: the first refusals of a cluster
    interval: 1m
    input_series:
      - {series: 'conclave_uses_total{job="conclave", instance="a", outcome="refused"}', values: _x10 6+6x9 120+60x9 660x10}
    promql_expr_test:
      - expr: &RefusalsRise 'sum without (alertstate, job) (ALERTS{alertname="ConclaveRefusalsRise", alertstate="firing"})'
        eval_time: 24m
        exp_samples: []
      - expr: *RefusalsRise
        eval_time: 26m
        exp_samples:
          - {labels: '{alertname="ConclaveRefusalsRise", outcome="refused", severity="warning"}', value: 1}
      - {expr: *RefusalsRise, eval_time: 33m, exp_samples: []}

  - name: usual refusals are no alert, even after a restart, but ten times as many are
    interval: 1m
    input_series:
      - {series: 'conclave_uses_total{job="conclave", instance="a", outcome="refused"}', values: 0+60x99 0+60x19 1740+600x20}
    promql_expr_test:
      - {expr: *RefusalsRise, eval_time: 106m, exp_samples: []}
      - {expr: *RefusalsRise, eval_time: 119m, exp_samples: []}
      - expr: *RefusalsRise
        eval_time: 127m
        exp_samples:
          - {labels: '{alertname="ConclaveRefusalsRise", outcome="refused", severity="warning"}', value: 1}

  # In minute 1500, `greedy` speeds up tenfold, `new` begins with a burst, and `hidden` has a burst just after a restart. `nightly` repeats
  # its job of the day before. Prometheus sees the large counter of `patient` again after a gap. After an hour, `greedy` is usual.
  - name: decrypts
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="a"}', values: 1x1580}
      - {series: 'conclave_uptime_seconds{job="conclave", instance="a"}', values: 9000+60x1580}
      - {series: 'conclave_decrypted_total{job="conclave", instance="a", principal="steady"}', values: 0+1000x1580}
      - {series: 'conclave_decrypted_total{job="conclave", instance="a", principal="nightly"}', values: 0x59 50000x1439 100000x80}
      - {series: 'conclave_decrypted_total{job="conclave", instance="a", principal="greedy"}', values: 0+100x1499 151000+1000x80}
      - {series: 'conclave_decrypted_total{job="conclave", instance="a", principal="new"}', values: _x1500 5000x80}
      - {series: 'conclave_decrypted_total{job="conclave", instance="a", principal="small"}', values: _x1500 900x80}
      - {series: 'up{job="conclave", instance="restarts"}', values: 1x1497 0 0 1x80}
      - {series: 'conclave_uptime_seconds{job="conclave", instance="restarts"}', values: 9000+60x1497 stale _ 30+60x80}
      - {series: 'conclave_decrypted_total{job="conclave", instance="restarts", principal="steady"}', values: 0+1000x1497 stale _ 500+1000x80}
      - {series: 'conclave_decrypted_total{job="conclave", instance="restarts", principal="hidden"}', values: 4000x1497 stale _ 4500x80}
      - {series: 'up{job="conclave", instance="unseen"}', values: 1x1479 0x19 1x80}
      - {series: 'conclave_uptime_seconds{job="conclave", instance="unseen"}', values: 9000+60x1479 stale _x19 99000+60x80}
      - {series: 'conclave_decrypted_total{job="conclave", instance="unseen", principal="patient"}', values: 0+100x1479 stale _x19 150000+100x80}
    promql_expr_test:
      - expr: &DecryptsUnusual 'sum without (alertstate, job) (ALERTS{alertname="ConclaveDecryptsUnusual", alertstate="firing"})'
        eval_time: 30m
        exp_samples: []
      - {expr: *DecryptsUnusual, eval_time: 1499m, exp_samples: []}
      - expr: *DecryptsUnusual
        eval_time: 1503m
        exp_samples:
          - {labels: '{alertname="ConclaveDecryptsUnusual", principal="greedy", severity="critical"}', value: 1}
          - {labels: '{alertname="ConclaveDecryptsUnusual", principal="new", severity="critical"}', value: 1}
          - {labels: '{alertname="ConclaveDecryptsUnusual", principal="hidden", severity="critical"}', value: 1}
      - expr: *DecryptsUnusual
        eval_time: 1520m
        exp_samples:
          - {labels: '{alertname="ConclaveDecryptsUnusual", principal="greedy", severity="critical"}', value: 1}
      - {expr: *DecryptsUnusual, eval_time: 1570m, exp_samples: []}
