//! The shipped files that install the agent through Cluster API, and then the synchronizer through a Subscription.

mod planes;
