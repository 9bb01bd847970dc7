#!/bin/sh
# For pods that name this file in --autoscale-command. Prefer --autoscale-statefulset, which needs no shell and also cleans up after a
# scaler that has died: docs/operate/kubernetes-autoscale.md.
exec clockwise kubernetes provider --statefulset "${STATEFULSET:-clockwise}" --volume "${VOLUME:-data}"
