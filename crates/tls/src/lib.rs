//! Certificates and TLS configurations, for servers and for the command line.
#![forbid(unsafe_code)]
