# An example. Give each cluster its own job, and begin the job's name with "conclave": the alerts and the dashboard rely on this.

global:
  # The shortest window in alerts.yml is one minute, and needs several scrapes.
  scrape_interval: 15s
  evaluation_interval: 30s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: conclave
    static_configs:
      # `metrics.listen` of every member. These are the nodes of `make up`.
      - targets: ["127.0.0.1:7401", "127.0.0.1:7402", "127.0.0.1:7403"]
