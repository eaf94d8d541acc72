//! The parts of an extension API server: delegated authentication and authorization, Status responses and a reverse proxy.
