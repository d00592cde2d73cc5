package state

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
)

// Logins are the user's own credentials below the home directory. They are no paths of a project.
var Logins = []string{
	".aws", ".azure", ".config/gcloud", ".config/gh", ".docker", ".git-credentials", ".gnupg", ".kube", ".netrc",
	".ssh",
}

// IsLogin reports whether a clean path is one of the Logins of some user, or lies in one.
func IsLogin(at string) bool {
	return slices.ContainsFunc(Logins, func(name string) bool { return strings.Contains(at+"/", "/"+name+"/") })
}

// DeployOrigin returns the Deploy.Origin of a project's directory on a machine. It does not give the path away.
func DeployOrigin(host, dir string) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(host+"\x00"+dir)))[:16]
}

// SetProjectBinds records which sources of a service's bind mounts are paths of its project, if any are.
func SetProjectBinds(spec *swarm.ServiceSpec, sources []string) {
	if len(sources) == 0 {
		return
	}

	list := slices.Sorted(slices.Values(sources))
	text, _ := json.Marshal(slices.Compact(list)) // strings always have an encoding
	setProjectBinds(spec, string(text))
}

// KeepProjectBinds gives the next spec of a service the present LabelProjectBinds, unless it has its own. Only
// `meshswarm deploy` knows a project's paths, and no other client's update may take them out of the backup.
func KeepProjectBinds(next, present *swarm.ServiceSpec) {
	text, had := present.Labels[LabelProjectBinds]
	_, has := next.Labels[LabelProjectBinds]
	if had && !has && len(Binds(next.TaskTemplate.ContainerSpec)) > 0 {
		setProjectBinds(next, text)
	}
}

// setProjectBinds replaces the map of labels, which other specs may share.
func setProjectBinds(spec *swarm.ServiceSpec, text string) {
	labels := map[string]string{}
	maps.Copy(labels, spec.Labels)
	labels[LabelProjectBinds] = text
	spec.Labels = labels
}

// WithoutProjectBinds returns the labels of a service, apart from LabelProjectBinds.
func WithoutProjectBinds(labels map[string]string) map[string]string {
	labels = maps.Clone(labels)
	delete(labels, LabelProjectBinds)
	return labels
}
