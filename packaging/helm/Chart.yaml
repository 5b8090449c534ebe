apiVersion: v2
name: cronclave
description: Highly available cron on a Raft cluster. Replaces Dkron
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.21.0-0"
keywords: [cron, scheduler, jobs, raft, dkron]
maintainers:
  - name: Cronclave
# What Artifact Hub shows: https://artifacthub.io/docs/topics/annotations/helm
annotations:
  artifacthub.io/category: integration-delivery
  artifacthub.io/license: Apache-2.0
  artifacthub.io/images: |
    - name: cronclave
      image: ghcr.io/cronclave/cronclave:0.8.0
      platforms: [linux/amd64, linux/arm64]
