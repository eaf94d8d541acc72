//! Carries TCP streams from the hub to an agent, as HTTP/2 inside one WebSocket.
