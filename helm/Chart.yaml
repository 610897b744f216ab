apiVersion: v2
name: roomcast
description: A clustered realtime server for unmodified Socket.IO clients, without Redis and without sticky sessions
type: application
version: 0.5.0
appVersion: "0.5.0"
# 1.27 is the first release where a StatefulSet keeps its disks by policy without a feature gate.
kubeVersion: ">=1.27.0-0"
keywords: [socket.io, websocket, realtime, raft]
