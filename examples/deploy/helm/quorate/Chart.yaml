apiVersion: v2
name: quorate
description: A Quorate cluster with TLS and authentication
type: application
version: 0.13.0
kubeVersion: '>=1.25.0-0'
