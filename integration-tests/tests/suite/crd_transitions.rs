//! Custom resources and APIServices across restarts and on lagging replicas.
