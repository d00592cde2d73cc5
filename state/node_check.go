package state

import "github.com/docker/docker/api/types/swarm"

// NodeCheck asks a node what it has, and what it could not start. The check changes nothing on the node.
type NodeCheck struct {
	Paths []string         `json:"Paths,omitempty"`
	Tasks []swarm.TaskSpec `json:"Tasks,omitempty"`
	// Images are the images whose default users are wanted. None is pulled.
	Images []string `json:"Images,omitempty"`
	// Volumes are the volumes of project paths whose changed files matter.
	Volumes []string `json:"Volumes,omitempty"`
	// Devices are entries of the label meshswarm.devices.
	Devices []string `json:"Devices,omitempty"`
}

// MaxChangedFiles limits NodeFindings.ChangedFiles for each volume. Files that came from the seed are listed first.
const MaxChangedFiles = 2000

// NodeFindings answers a NodeCheck.
type NodeFindings struct {
	Paths map[string]PathInfo `json:"Paths,omitempty"`
	// Tasks has the obstacles of each task, apart from its bind mounts.
	Tasks [][]Obstacle `json:"Tasks,omitempty"`
	// Directories are those that the node has created for tasks, which have written to them.
	Directories []DataPath `json:"Directories,omitempty"`
	// RangeAccount is the UID of the node's account, if it runs the built-in engine with a range of IDs. Only such a
	// node reports closed paths, and ImageUsers: the user of each image that it has, which may be empty.
	RangeAccount int               `json:"RangeAccount,omitempty"`
	ImageUsers   map[string]string `json:"ImageUsers,omitempty"`
	// ChangedFiles has, for each volume, the files and links that tasks have written, added or deleted. Each has the
	// SHA-256, in hex, of the content or target that the volume's last seed had there, or "" if that had none.
	ChangedFiles map[string]map[string]string `json:"ChangedFiles,omitempty"`
	// Contents has, for each of those volumes that the node has, all that decides what a deploy does to its files. The
	// format is that of projectfiles.Contents.
	Contents map[string][]byte `json:"Contents,omitempty"`
	// Devices has, for each device of the check, why tasks cannot use it, or "" if they can.
	Devices map[string]string `json:"Devices,omitempty"`
	// BlockedDevices are those of Devices that the node has, and that tasks could use after a change on the machine,
	// such as a new group for its account.
	BlockedDevices []string `json:"BlockedDevices,omitempty"`
	// Socket is the path of the node's socket.
	Socket string `json:"Socket"`
}

// PathInfo is what a node's engine finds at a path.
type PathInfo struct {
	Exists bool `json:"Exists,omitempty"`
	// Empty is set for a directory that is known to have no entries.
	Empty bool `json:"Empty,omitempty"`
	// Creatable is set for a missing path at which the engine may create a directory.
	Creatable bool `json:"Creatable,omitempty"`
	// ClosedToReaders and ClosedToWriters are set if the path has files of the account that only a container's root
	// could read, or use in every way.
	ClosedToReaders bool `json:"ClosedToReaders,omitempty"`
	ClosedToWriters bool `json:"ClosedToWriters,omitempty"`
}

// Obstacle is an option of a task that a node cannot give it.
type Obstacle struct {
	Kind ObstacleKind `json:"Kind"`
	// Name is the name of the limit, driver or volume.
	Name string `json:"Name,omitempty"`
	// Most is the highest value of a ulimit that the node allows.
	Most uint64 `json:"Most,omitempty"`
}

// ObstacleKind is the kind of option.
type ObstacleKind string

// The kinds of obstacles.
const (
	LacksLimit         ObstacleKind = "limit"
	LacksUlimit        ObstacleKind = "ulimit"
	LacksLogDriver     ObstacleKind = "log driver"
	LacksVolumeDriver  ObstacleKind = "volume driver"
	LacksVolumeOptions ObstacleKind = "volume options"
	LacksBridge        ObstacleKind = "bridge"
)
