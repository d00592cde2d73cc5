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
	// Inputs is nil until a deploy has recorded them.
	Inputs *StackInputs `json:"Inputs,omitempty"`
}

// StackInputs says where a deploy's settings came from. Paths have slashes, and are relative to the project's directory
// unless the user has named an absolute one outside it.
type StackInputs struct {
	// Dir leads from the working directory to the project's, if they differ.
	Dir string `json:"Dir,omitempty"`
	// Files are the Compose files and EnvFiles the env files that were named. Those found by default are not listed.
	Files    []string `json:"Files,omitempty"`
	EnvFiles []string `json:"EnvFiles,omitempty"`
	// FilesFromEnv is set if Files were named by COMPOSE_FILE in an env file.
	FilesFromEnv bool `json:"FilesFromEnv,omitempty"`
	// ByDeployer is set if a deployer has chosen these files.
	ByDeployer bool `json:"ByDeployer,omitempty"`
	// Variables has the env file that each variable came from, in the checkout Origin (Deploy.Origin). Variables from
	// the shell or a pipe are not listed.
	Variables map[string]string `json:"Variables,omitempty"`
	Origin    string            `json:"Origin,omitempty"`
}

// PathRecord is what a project path has become.
type PathRecord struct {
	// Kind is a value of x-mount.
	Kind string `json:"Kind"`
	// Source is the path on the nodes, if it has stayed a bind mount.
	Source string `json:"Source,omitempty"`
}
