package flags

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/docker/cli/opts"
	"github.com/docker/cli/opts/swarmopts"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
)

// docker/cli parses flags into the types of github.com/moby/moby/api, and a swarm stores those of its predecessor,
// github.com/docker/docker. This file converts between them.

// FilterOption is the value of --filter.
type FilterOption struct{ opts.FilterOpt }

// NewFilterOption returns an option without filters.
func NewFilterOption() FilterOption { return FilterOption{opts.NewFilterOpt()} }

// Value returns a copy of the filters.
func (o *FilterOption) Value() filters.Args {
	args := filters.NewArgs()
	for name, values := range o.FilterOpt.Value() {
		for value := range values {
			args.Add(name, value)
		}
	}
	return args
}

// MountOption is the value of --mount.
type MountOption struct {
	opts.MountOpt
	mounts []mount.Mount
}

// Set implements value.
func (o *MountOption) Set(text string) error {
	mounts, err := parse[mount.Mount](&o.MountOpt, text)
	if err != nil {
		return err
	}

	added := mounts[len(mounts)-1]
	if added.Target == "" {
		return errors.New("target is required")
	}

	// Stored services have this empty driver. Without it, a repeated --mount-add would replace their tasks.
	if v := added.VolumeOptions; v != nil && v.DriverConfig == nil {
		v.DriverConfig = &mount.Driver{}
	}

	o.mounts = append(o.mounts, added)
	return nil
}

// Value returns the mounts, in the order of the flags.
func (o *MountOption) Value() []mount.Mount { return o.mounts }

// SecretOption is the value of --secret.
type SecretOption struct {
	swarmopts.SecretOpt
	secrets []*swarm.SecretReference
}

// Set implements value.
func (o *SecretOption) Set(text string) (err error) {
	o.secrets, err = parse[*swarm.SecretReference](&o.SecretOpt, text)
	return err
}

// Value returns the secrets, which have no IDs yet.
func (o *SecretOption) Value() []*swarm.SecretReference { return o.secrets }

// ConfigOption is the value of --config.
type ConfigOption struct {
	swarmopts.ConfigOpt
	configs []*swarm.ConfigReference
}

// Set implements value.
func (o *ConfigOption) Set(text string) (err error) {
	o.configs, err = parse[*swarm.ConfigReference](&o.ConfigOpt, text)
	return err
}

// Value returns the configs, which have no IDs yet.
func (o *ConfigOption) Value() []*swarm.ConfigReference { return o.configs }

// ParsePorts returns the ports of one value of --publish, in the docker command's syntax.
func ParsePorts(text string) ([]swarm.PortConfig, error) {
	return parse[swarm.PortConfig](new(swarmopts.PortOpt), text)
}

// parser is an option of docker/cli that collects values of the type T.
type parser[T any] interface {
	Set(string) error
	Value() []T
}

// parse adds a flag's text to an option, and returns all of the option's values in our type. It refuses a value with a
// field that our type lacks.
func parse[Ours, Theirs any](option parser[Theirs], text string) ([]Ours, error) {
	if err := option.Set(text); err != nil {
		return nil, err
	}

	encoded, err := json.Marshal(option.Value())
	if err != nil {
		return nil, err
	}

	var values []Ours
	decoder := json.NewDecoder(bytes.NewReader(encoded))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&values); err != nil {
		return nil, fmt.Errorf("it has an option that meshswarm does not support: %w", err)
	}
	return values, nil
}
