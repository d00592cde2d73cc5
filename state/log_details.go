package state

import (
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
)

// LogDetailOptions are the options of log drivers that add details to each line.
var LogDetailOptions = []string{"env", "env-regex", "labels", "labels-regex", "tag"}

// MissingLogDetails is LogDetailOptions for logs in files. Podman starts no container with a tag, and ignores the
// others. OptionsNeeded does not return it: a task runs without these options where it must.
const MissingLogDetails MissingOption = "log_details"

// logOptionPrefix begins the name of a log option among the ignored options of EffectiveSpec.
const logOptionPrefix = "log option "

// IsLogDetail reports whether an ignored option of EffectiveSpec is one of LogDetailOptions.
func IsLogDetail(option string) bool {
	key, isLogOption := strings.CutPrefix(option, logOptionPrefix)
	return isLogOption && slices.Contains(LogDetailOptions, key)
}

// withoutLogDetails is the part of EffectiveSpec for MissingLogDetails.
func withoutLogDetails(l *swarm.Driver, d *swarm.NodeDescription) (_ *swarm.Driver, ignored []string) {
	isInFile := l != nil && slices.Contains([]string{"", "json-file", "k8s-file"}, l.Name)
	if !isInFile || !MissingLogDetails.In(d) {
		return l, nil
	}

	l = &swarm.Driver{Name: l.Name, Options: maps.Clone(l.Options)}
	for _, key := range LogDetailOptions {
		if _, found := l.Options[key]; found {
			delete(l.Options, key)
			ignored = append(ignored, logOptionPrefix+key)
		}
	}
	return l, ignored
}
