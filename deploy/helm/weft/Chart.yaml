apiVersion: v2
name: weft
description: A Redis-compatible cache server in which every node can take writes
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.30.0-0" # for a preStop hook that sleeps without a shell
