package compose

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
)

// hole marks the place of a variable that is not set, in the pattern of a Gap. Files and variables cannot contain it.
const hole = "\x00"

// Gap is a value that lacks a part, or is missing, because a variable is not set or an optional env file is missing.
// A deploy compares it with the deployed value, so that a checkout without its .env empties nothing.
type Gap struct {
	// Cause is the name of the variable, or the path of the file as it is written.
	Cause string

	at string
	// what names the value in a message.
	what string
	// pattern is the value with a hole for each variable that is not set.
	pattern string
	// read returns the value in a service's spec. It is nil for a missing file, and in a config.
	read func(*swarm.ServiceSpec) string
}

// Loss returns an error if a service would lose something that it is deployed with. The error contains no value.
func (g Gap) Loss(s *Service, deployed *swarm.ServiceSpec) error {
	if deployed.TaskTemplate.ContainerSpec == nil {
		return nil
	}
	if g.read != nil {
		return g.loss("service "+s.Key, g.read(deployed), g.read(&s.Spec))
	}

	var lost []string
	for _, variable := range deployed.TaskTemplate.ContainerSpec.Env {
		name, value, _ := strings.Cut(variable, "=")
		if value != "" && readVariable(name)(&s.Spec) == "" {
			lost = append(lost, name)
		}
	}
	if len(lost) == 0 {
		return nil
	}
	return fmt.Errorf("%senv file %s is missing, so service %s would lose %s: add the file, empty if that is meant",
		g.at, g.Cause, s.Key, names("variable", lost))
}

// ConfigLoss is Loss for the content of a config.
func (g Gap) ConfigLoss(c *Config, deployed []byte) error {
	return g.loss("config "+c.Key, string(deployed), string(c.Spec.Data))
}

func (g Gap) loss(subject, deployed, next string) error {
	if deployed == "" || deployed == next || !fillsHole(g.pattern, deployed) {
		return nil
	}

	what := g.what
	if strings.Trim(g.pattern, hole) != "" {
		what = "a part of " + what
	}
	return fmt.Errorf("%svariable %s is not set, so %s would lose %s: %s", g.at, g.Cause, subject, what,
		Remedy(g.Cause, ""))
}

// fillsHole reports whether a value has text where a pattern has a hole. The value may have been edited elsewhere, so
// it is enough that it has text between the characters around a hole.
func fillsHole(pattern, value string) bool {
	const contextBefore, contextAfter = 3, 1
	matches := func(parts ...string) bool {
		found, _ := regexp.MatchString("(?s)"+strings.Join(parts, ""), value) // invalid UTF-8 matches nothing
		return found
	}

	texts := strings.Split(pattern, hole)
	var quoted []string
	for _, text := range texts {
		quoted = append(quoted, regexp.QuoteMeta(text))
	}
	if matches("^", strings.Join(quoted, ".*"), "$") {
		return true
	}

	for i := 1; i < len(texts); i++ {
		left, right := []rune(texts[i-1]), []rune(texts[i])
		before := cmp.Or(regexp.QuoteMeta(string(left[max(0, len(left)-contextBefore):])), "^")
		after := cmp.Or(regexp.QuoteMeta(string(right[:min(len(right), contextAfter)])), "$")
		if matches(before, ".+", after) && !matches(before, after) {
			return true
		}
	}
	return false
}

// readVariable returns the reader of an environment variable.
func readVariable(name string) func(*swarm.ServiceSpec) string {
	return func(s *swarm.ServiceSpec) string {
		env := s.TaskTemplate.ContainerSpec.Env
		if i := slices.IndexFunc(env, func(v string) bool { return strings.HasPrefix(v, name+"=") }); i >= 0 {
			return env[i][len(name)+1:]
		}
		return ""
	}
}
