package engine

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/backend"

	"github.com/meshswarm/meshswarm/state"
)

// logAttrs returns the attributes that the log options tag, labels and env give each line, as in Docker's driver
// json-file. The error names the options that cannot be read; the others still apply.
func (c record) logAttrs() (map[string]string, error) {
	options := c.HostConfig.LogConfig.Config
	env := map[string]string{}
	for _, v := range c.Config.Env {
		if name, value, given := strings.Cut(v, "="); given {
			env[name] = value
		}
	}

	attrs := map[string]string{}
	err := errors.Join(pickAttrs(attrs, c.Config.Labels, options, "labels"), pickAttrs(attrs, env, options, "env"))
	if options["tag"] == "" {
		return attrs, err
	}

	tag, tagErr := c.logTag(options["tag"])
	if tagErr != nil {
		return attrs, errors.Join(err, fmt.Errorf("the log option tag has no effect: %w", tagErr))
	}
	attrs["tag"] = tag
	return attrs, err
}

// pickAttrs copies the values to attrs that an option lists, or that match the option's pattern, KIND-regex.
func pickAttrs(attrs, values, options map[string]string, kind string) error {
	for name := range strings.SplitSeq(options[kind], ",") {
		if value, found := values[name]; found {
			attrs[name] = value
		}
	}
	if options[kind+"-regex"] == "" {
		return nil
	}

	pattern, err := regexp.Compile(options[kind+"-regex"])
	if err != nil {
		return fmt.Errorf("the log option %s-regex has no effect: %w", kind, err)
	}
	for name, value := range values {
		if pattern.MatchString(name) {
			attrs[name] = value
		}
	}
	return nil
}

// logTag executes the template of the option tag. Its fields are those of Docker's logger.Info, whose package would
// bring Docker's plugins and metrics into the binary.
func (c record) logTag(text string) (string, error) {
	hostname, _ := os.Hostname() // it is empty then
	command := slices.Concat([]string(c.Config.Entrypoint), []string(c.Config.Cmd))
	const shortID = 12
	fields := struct {
		ID, FullID, Name, ImageID, ImageFullID, ImageName, DaemonName, Hostname, Command string
		ContainerID, ContainerName, ContainerImageID, ContainerImageName                 string

		ContainerCreated time.Time
		ContainerEnv     []string
		ContainerLabels  map[string]string
	}{
		ID: c.ID[:shortID], FullID: c.ID, ContainerID: c.ID,
		Name: c.Name, ContainerName: "/" + c.Name,
		ImageID: c.Image[:min(shortID, len(c.Image))], ImageFullID: c.Image, ContainerImageID: c.Image,
		ImageName: c.Config.Image, ContainerImageName: c.Config.Image,
		DaemonName: Name, Hostname: hostname, Command: strings.Join(command, " "),
		ContainerCreated: c.Created, ContainerEnv: c.Config.Env, ContainerLabels: c.Config.Labels,
	}
	return state.ExpandLogTag(text, fields)
}

// logDetails returns the attributes of the container's last start, for `logs --details`.
func (c *ctr) logDetails() (details []backend.LogAttr) {
	spec, _ := c.lastSpec() // a container that has never started has no lines
	for _, key := range slices.Sorted(maps.Keys(spec.LogAttrs)) {
		details = append(details, backend.LogAttr{Key: key, Value: spec.LogAttrs[key]})
	}
	return details
}
