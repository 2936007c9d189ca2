//! The streaming protocols of Kubernetes clients: SPDY/3.1, and channels over WebSocket.
