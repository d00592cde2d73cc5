package state

// Member is a manager in the raft group.
type Member struct {
	ID string
	// Addr is host:port of its control port. It is empty when another manager has taken over this address, and the new
	// one is not known yet.
	Addr string
	// Voter is false until the manager has answered the leader once. After that it may still be catching up.
	Voter bool
	// Silent is set on the leader only: the manager has not answered the last heartbeats, even if its node is up.
	Silent bool
}
