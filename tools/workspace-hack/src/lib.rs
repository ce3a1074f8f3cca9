//! Has no code. It is a dev-dependency of the other members, so its features reach no build that users make.
