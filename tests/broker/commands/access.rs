//! Users, ACLs, quotas and the settings of running brokers.
