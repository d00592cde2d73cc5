package executor

import (
	"strings"

	"github.com/meshswarm/meshswarm/state"
)

// blankOwnLabels keeps a container from inheriting our own labels from its image. With those, a task could pass for a
// sandbox or a one-off command, and disappear from lists and kept logs. No engine leaves an inherited label out, but an
// empty value overrides it, and counts as no label.
func blankOwnLabels(labels, ofImage map[string]string) {
	for key := range ofImage {
		isOwn := strings.HasPrefix(key, state.LabelPrefix) && key != state.LabelOwner // an image knows its files best
		if _, isSet := labels[key]; isOwn && !isSet {
			labels[key] = ""
		}
	}
}
