apiVersion: v2
name: conclave
description: A Conclave cluster. Needs cert-manager, and a namespace of its own.
version: 0.4.0
kubeVersion: ">=1.30.0-0"
