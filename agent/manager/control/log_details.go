package control

import (
	"bytes"
	"net/url"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/backend"

	"github.com/meshswarm/meshswarm/state"
)

// hasDetails reports whether the lines of a task have details.
func hasDetails(v state.View, t *state.Task) bool {
	driver := t.LogDriver
	if r := v.Revision(t.ServiceID, t.SpecVersion); r != nil && r.Spec.LogDriver != nil {
		driver = r.Spec.LogDriver
	}
	return driver != nil &&
		slices.ContainsFunc(state.LogDetailOptions, func(o string) bool { return driver.Options[o] != "" })
}

// cutDetails separates the details that an engine puts in front of a line: key=value,key=value and a space.
func cutDetails(line []byte) (details []backend.LogAttr, text []byte) {
	head, text, ok := bytes.Cut(line, []byte(" "))
	if !ok {
		return nil, line
	}
	if len(head) == 0 {
		return nil, text
	}
	for pair := range strings.SplitSeq(string(head), ",") {
		k, v, ok := strings.Cut(pair, "=")
		key, kerr := url.QueryUnescape(k)
		value, verr := url.QueryUnescape(v)
		if !ok || kerr != nil || verr != nil {
			return nil, line
		}
		details = append(details, backend.LogAttr{Key: key, Value: value})
	}
	return details, text
}
