package meshtest

// Conversation is a name of version 0.1.
//
// Deprecated: Use Trace.
func (n *Network) Conversation() string { return n.Trace() }
