# For `promtool test rules`: the alerts about renewals and pairs, with their real durations.

rule_files: [../alerts.yml]
evaluation_interval: 10s

tests:
  - name: the link breaks after one minute, and both sites say so before the default lease ends
    interval: 15s
    input_series:
      - {series: 'conclave_region_renewal_age_seconds{job="conclave", instance="a", region="eu"}', values: 3x4 15+15x3 2x4}
      - {series: 'conclave_region_renewal_age_seconds{job="conclave-eu", instance="d"}', values: 3x4 15+15x3 2x4}
      # One node of this region is sealed.
      - {series: 'conclave_region_renewal_age_seconds{job="conclave-us", instance="g"}', values: 600+15x13}
      - {series: 'conclave_region_renewal_age_seconds{job="conclave-us", instance="h"}', values: 4x13}
    promql_expr_test:
      - expr: &Firing 'sum without (alertstate) (ALERTS{alertname=~"Conclave(Renewals|Home|Pair).*", alertstate="firing"})'
        eval_time: 1m20s
        exp_samples: []
      - expr: *Firing
        eval_time: 1m30s
        exp_samples:
          - {labels: '{alertname="ConclaveRenewalsStopped", job="conclave", region="eu", severity="critical"}', value: 1}
          - {labels: '{alertname="ConclaveRenewalsStopped", job="conclave-eu", severity="critical"}', value: 1}
      - {expr: *Firing, eval_time: 2m30s, exp_samples: []}

  - name: an old home is fenced until it becomes the standby
    interval: 1m
    input_series:
      - {series: 'conclave_region_fenced{job="conclave", instance="a"}', values: 0 1 1 0}
      - {series: 'conclave_region_fenced{job="conclave-eu", instance="d"}', values: 0x3}
    promql_expr_test:
      - {expr: *Firing, eval_time: 50s, exp_samples: []}
      - expr: *Firing
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ConclaveHomeFenced", job="conclave", severity="critical"}', value: 1}
      - {expr: *Firing, eval_time: 3m, exp_samples: []}

  - name: one switchover ends at once, although a node lags, and one hangs
    interval: 15s
    input_series:
      - {series: 'conclave_pair_state{job="quick", instance="a", state="switching"}', values: 0 1 0x8}
      - {series: 'conclave_pair_state{job="quick", instance="b", state="switching"}', values: 0 1x9}
      - {series: 'conclave_pair_state{job="hangs", instance="d", state="switching"}', values: 0 1x5 0x3}
    promql_expr_test:
      - {expr: *Firing, eval_time: 40s, exp_samples: []}
      - expr: *Firing
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ConclavePairWithoutHome", job="hangs", severity="critical"}', value: 1}
      - {expr: *Firing, eval_time: 2m, exp_samples: []}
