//! An independent record of the changes in an etcd.
