package state

// LabelTemporary marks the service that `run` creates to run a one-off command of a Compose service in an inactive
// profile. Deploys ignore it, and the leader removes it if its client does not.
const LabelTemporary = "meshswarm-stack.temporary"
