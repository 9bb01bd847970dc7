apiVersion: v2
name: clockwise
description: A leaderless, replicated key-value store that speaks Redis
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.27.0-0"
keywords: [database, key-value, redis]
annotations:
  licenses: Apache-2.0
