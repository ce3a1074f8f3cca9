//! etcd members that hang, die, lose their leader or go back in time.
