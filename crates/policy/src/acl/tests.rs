//! Tests of rules, users and roles.
