//! Both database engines.
