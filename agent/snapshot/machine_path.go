package snapshot

// The labels of a Volume that stands for a path of the machine.
const (
	// LabelPath is that path.
	LabelPath = "meshswarm.path"
	// LabelFile is "true" if the path is a single file. The file is then the only entry in the volume's directory.
	LabelFile = "meshswarm.path.file"
)
