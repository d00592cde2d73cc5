package compose

import (
	"fmt"
	"maps"
	"strings"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// Docker's labels for the objects of a stack, so that Docker's tools recognize stacks deployed by meshswarm.
const (
	LabelStack = "com.docker.stack.namespace" // on all objects: the stack's name
	LabelImage = "com.docker.stack.image"     // on a service: its image as in the file, without a digest
)

// Stack is the content of a set of Compose files in the types of a swarm. Lists are sorted by key, except that each
// service comes after its dependencies.
type Stack struct {
	Name     string
	Services []Service
	Networks []Network
	Secrets  []Secret
	Configs  []Config
	// Volumes are cluster volumes. The nodes create the others themselves.
	Volumes []Volume
	// SafeDeploys is the value of x-safe-deploys; nil if the files have none.
	SafeDeploys *bool
	// Notes are for a dry run: keys without effect, variables that are not set. Each has its file and line.
	Notes []string
	// Cautions are the few notes that a deploy prints, too.
	Cautions  []string
	Variables []Variable
	Inputs    *Inputs
	// Inactive are the names, in the swarm, of the services whose profiles are not enabled.
	Inactive []string
	// InactiveBases are those of them whose images are the contexts of builds. They have only what a build needs.
	InactiveBases []Service
	// Files are the files that were read; "-" is the standard input.
	Files []string
}

// Service is a service, with what Swarm's API has no field for.
type Service struct {
	Key string // its name in the file
	// Spec refers to networks by name, and to secrets and configs by name without their IDs.
	Spec swarm.ServiceSpec
	// After are the services that this one depends on.
	After     []Dependency
	mayFinish bool
	// Build says how to build the image, nil if the file has no build section.
	Build *Build
	// PullPolicy is PullAlways, PullNever, PullBuild, or empty.
	PullPolicy string
	// At is the file and line of the service.
	At string
	// BuildAt is the position of its key build, as "compose.yaml:12: ". It is empty if Build is nil.
	BuildAt string
	// Aliases are its container_name, and the names that links give it.
	Aliases     []string
	Corrections Corrections
	// OptionalDevices are the entries of its label meshswarm.devices that come from the key devices. A deploy leaves
	// out those that a deployed service has never had, and still cannot have.
	OptionalDevices []string
	// InvalidDevices has the entries of the key devices that cannot work on any node, each with the reason. It is set
	// only for Source.Adapt, which reports them. Without that, they get a note.
	InvalidDevices map[string]string
	// SitesAt has the positions of the sites, as "compose.yaml:12: ", by "ROUTE OPTION" of a sitespec.SiteError.
	SitesAt map[string]string
	// BacksUpAll is set if the user has asked for a backup of all the service's data.
	BacksUpAll bool
	// Gaps are its values that lack something.
	Gaps []Gap
	// Unmet are the notes on what it asks for and does not get, and without which its tasks may fail.
	Unmet []string
}

// The conditions of a Dependency that the command treats specially.
const (
	Started   = "service_started"
	Completed = "service_completed_successfully"
)

// Dependency is a service that must meet a condition before the dependent service is deployed.
type Dependency struct {
	Service   string // its key
	Condition string // Started, Healthy or Completed
	// Required: if the dependency fails, the dependent service is not deployed.
	Required bool
}

// Network is a network that services of the stack use.
type Network struct {
	Key, Name string
	// External networks must exist. Options are for creating the others.
	External bool
	Options  network.CreateOptions
}

// Secret is a secret that the stack declares. For an external one, Spec has only its name.
type Secret struct {
	Key      string
	External bool
	Spec     swarm.SecretSpec
}

// Config is a config that the stack declares. For an external one, Spec has only its name.
type Config struct {
	Key      string
	External bool
	Spec     swarm.ConfigSpec
	// Gaps are those in its content.
	Gaps []Gap
}

// Volume is a cluster volume: storage of a CSI plugin.
type Volume struct {
	Key string
	// External volumes must exist. Their Options have only the name.
	External bool
	Options  volume.CreateOptions
}

// Service finds a service by its key.
func (s *Stack) Service(key string) *Service {
	for i := range s.Services {
		if s.Services[i].Key == key {
			return &s.Services[i]
		}
	}
	return nil
}

// scope returns the name in the swarm for a key of the stack.
func (s *Stack) scope(key string) string { return s.Name + "_" + key }

// ServiceName returns the name in the swarm for the key of a stack's service. The key remains a name in its networks.
func ServiceName(stack, key string) string { return strings.ReplaceAll(stack+"_"+key, ".", "-") }

func (s *Stack) serviceName(key string) string { return ServiceName(s.Name, key) }

// labels adds the stack's label to a copy of an object's own labels.
func (s *Stack) labels(own map[string]string) map[string]string {
	out := make(map[string]string, len(own)+1)
	maps.Copy(out, own)
	out[LabelStack] = s.Name
	return out
}

// maxServiceName is the maximum length of a service's name, because it is also a DNS name.
const maxServiceName = 63

var swarmName = lazyregexp.New(`^[a-zA-Z0-9](?:[-_]*[A-Za-z0-9]+)*$`)

// maxStackName leaves room for an underscore and one letter of a service's name.
const maxStackName = maxServiceName - 2

// CheckName returns an error if a stack cannot have this name. The names of its services begin with it.
func CheckName(name string) error {
	switch {
	case strings.TrimSpace(name) == "":
		return fmt.Errorf("invalid stack name: %q: it is empty", name)
	case !swarmName.MatchString(name):
		return fmt.Errorf("invalid stack name: %q: the names of its services begin with it, so it may have letters, "+
			"digits, - and _, and must begin and end with a letter or digit", name)
	case len(name) > maxStackName:
		return fmt.Errorf("invalid stack name: %q: it has %d characters, but at most %d leave room for a service's "+
			"name", name, len(name), maxStackName)
	}
	return nil
}
