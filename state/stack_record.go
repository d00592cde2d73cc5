package state

// StackRecord is what the swarm remembers of a stack beside its services. Each Deploy has the record as it was at that
// time, and the newest one counts.
type StackRecord struct {
	// Defaults is the level of the release whose defaults the stack has (state/stackdefaults). It never falls.
	Defaults int `json:"Defaults"`
	// Exceptions has the settings in which services from before the record differ from those defaults: by the
	// service's name and the default's name, the value that the service keeps. It is "" if it lacks the default.
	Exceptions map[string]map[string]string `json:"Exceptions,omitempty"`
	// Noted has a hash of each note that applied to the last deploy, so that the next one does not repeat it.
	Noted []string `json:"Noted,omitempty"`
	// Paths has what each project path has become, by a name such as ./data. A path stays after its last mount is gone.
	Paths map[string]PathRecord `json:"Paths,omitempty"`
}

// PathRecord is what a project path has become.
type PathRecord struct {
	// Kind is a value of x-mount.
	Kind string `json:"Kind"`
	// Source is the path on the nodes, if it has stayed a bind mount.
	Source string `json:"Source,omitempty"`
}
