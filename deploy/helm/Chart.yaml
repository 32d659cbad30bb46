apiVersion: v2
name: chronik
description: A cluster of Chronik, a Kafka-compatible broker
version: 0.8.0
appVersion: 0.8.0
