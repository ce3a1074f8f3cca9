apiVersion: sample.test/v1
kind: Lamp
metadata:
  name: bedside
spec:
  room: bedroom
  brightness: 40
