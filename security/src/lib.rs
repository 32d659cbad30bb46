//! TLS and SASL without a broker.
