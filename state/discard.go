package state

// Discard is a volume that was removed with its stack, and that its node may still have. The swarm no longer counts it
// among the node's Volumes. The leader has the node delete it, and so does any task that needs its name there.
type Discard struct {
	// Name, Stack and ID identify the volume, as in Volume. A later volume with the name has another ID.
	Name  string `json:"Name"`
	Stack string `json:"Stack"`
	ID    string `json:"ID,omitempty"`
	// Service is the service that it was created for.
	Service string `json:"Service,omitempty"`
	// Err is why the node has refused to delete it.
	Err string `json:"Err,omitempty"`
	// Done is set once the node has deleted it. The entry ends with the node's first report without the volume.
	Done bool `json:"Done,omitempty"`
}
