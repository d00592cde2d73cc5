// Package devices has the label with which a service asks for devices of its node, such as a GPU or a serial port. It
// does no I/O: engine/hostdevices finds the devices on a machine.
package devices

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// Label lists a service's devices, with commas. Each is PATH[:TARGET[:PERMISSIONS]], or KIND=NAME for a device of the
// Container Device Interface (CDI), or KIND*COUNT for any devices of that kind.
const Label = "meshswarm.devices"

// NVIDIA is the CDI kind of NVIDIA's GPUs. All is the name for all devices of a kind.
const (
	NVIDIA = "nvidia.com/gpu"
	All    = "all"
)

// Limits of the label. All nodes look for each entry, and the leader stores their answers.
const (
	maxDevices = 64
	maxEntry   = 400
)

// Device is an entry of Label. It has either a Path or a Kind.
type Device struct {
	// Path is a device of the node, a link to one, or a directory with devices. Target is its path in the container.
	// Permissions has some of the letters r, w and m, as in Docker.
	Path, Target, Permissions string
	// Kind is a CDI kind. It comes with a Name, or with the Count of devices.
	Kind, Name string
	Count      int
}

const allPermissions = "rwm"

var (
	permissionsForm = lazyregexp.New(`^[rwm]{1,3}$`)
	cdiForm         = lazyregexp.New(`^([a-zA-Z][\w.-]*/[a-zA-Z][\w.-]*)(?:=(\w[\w.:-]*)|\*([1-9]\d{0,2}))$`)

	errForm = errors.New("write an absolute path such as /dev/dri, or a CDI name such as nvidia.com/gpu=0")
)

// AtPath returns the device at a path. An empty target is the same path, and empty permissions are all.
func AtPath(source, target, permissions string) (Device, error) {
	if target == "" {
		target = source
	}
	if permissions == "" {
		permissions = allPermissions
	}
	isOdd := func(r rune) bool { return r == ',' || unicode.IsControl(r) || unicode.IsSpace(r) }
	d := Device{Path: path.Clean(source), Target: path.Clean(target), Permissions: permissions}
	switch {
	case !path.IsAbs(source):
		return Device{}, errForm
	case !path.IsAbs(target) || d.Target == "/":
		return Device{}, fmt.Errorf("%q is not a valid path in the container: write an absolute one", target)
	case !permissionsForm.MatchString(permissions):
		return Device{}, fmt.Errorf("%q are not valid permissions: write r, rw or rwm", permissions)
	case strings.ContainsFunc(source+target, isOdd) || strings.Contains(d.Path+"/"+d.Target+"/", ":/"):
		return Device{}, errors.New("a device's path cannot have commas or spaces, or a name that ends with a colon")
	case len(d.Path)+len(d.Target) > maxEntry:
		return Device{}, fmt.Errorf("its paths have more than %d bytes", maxEntry)
	}
	return d, nil
}

// Parse reads one entry. Paths may contain colons, as those in /dev/serial/by-path do.
func Parse(entry string) (Device, error) {
	if m := cdiForm.FindStringSubmatch(entry); m != nil && len(entry) <= maxEntry {
		count, _ := strconv.Atoi(m[3]) // zero beside a name
		return Device{Kind: m[1], Name: m[2], Count: count}, nil
	}
	var target, permissions string
	if i := strings.LastIndexByte(entry, ':'); i >= 0 && permissionsForm.MatchString(entry[i+1:]) {
		entry, permissions = entry[:i], entry[i+1:]
	}
	if i := strings.Index(entry, ":/"); i >= 0 {
		entry, target = entry[:i], entry[i+1:]
	}
	return AtPath(entry, target, permissions)
}

// String returns the device as an entry of Label.
func (d Device) String() string {
	switch {
	case d.IsCDI():
		return d.Source()
	case d.Permissions != allPermissions || strings.Contains(d.Target, ":"):
		return d.Path + ":" + d.Target + ":" + d.Permissions
	case d.Target != d.Path:
		return d.Path + ":" + d.Target
	}
	return d.Path
}

// IsCDI reports whether a CDI spec describes the device.
func (d Device) IsCDI() bool { return d.Kind != "" }

// Source returns what a node has to have.
func (d Device) Source() string {
	switch {
	case !d.IsCDI():
		return d.Path
	case d.Count > 0:
		return fmt.Sprintf("%s*%d", d.Kind, d.Count)
	}
	return d.Kind + "=" + d.Name
}

// Describe returns Source for messages.
func (d Device) Describe() string {
	if d.Count > 0 {
		return fmt.Sprintf("%d of %s", d.Count, d.Kind)
	}
	return d.Source()
}

// ParseLabel returns the devices in the labels of a service or container.
func ParseLabel(labels map[string]string) (all []Device, _ error) {
	if labels[Label] == "" {
		return nil, nil
	}
	for entry := range strings.SplitSeq(labels[Label], ",") {
		d, err := Parse(strings.TrimSpace(entry))
		if err != nil {
			return nil, fmt.Errorf("%s: device %q: %w", Label, entry, err)
		}
		if len(all) == maxDevices {
			return nil, fmt.Errorf("%s: more than %d devices: name their directory", Label, maxDevices)
		}
		all = append(all, d)
	}
	return all, nil
}

// In returns the devices in labels that have been validated.
func In(labels map[string]string) []Device {
	all, _ := ParseLabel(labels)
	return all
}

// Of returns the devices of a revision's spec.
func Of(spec *swarm.TaskSpec) []Device {
	if spec.ContainerSpec == nil {
		return nil
	}
	return In(spec.ContainerSpec.Labels)
}

// Set replaces the devices in labels.
func Set(labels map[string]string, all []Device) {
	var entries []string
	for _, d := range all {
		if !slices.Contains(entries, d.String()) {
			entries = append(entries, d.String())
		}
	}
	if len(entries) == 0 {
		delete(labels, Label)
		return
	}
	labels[Label] = strings.Join(entries, ",")
}

// questionPrefix sets devices apart from the paths of bind mounts.
const questionPrefix = "device "

// Question returns the key under which nodes report the device, among the sources of bind mounts.
func (d Device) Question() string { return questionPrefix + d.String() }

// OfQuestion returns the device that a result of Question asks about, and false for any other text.
func OfQuestion(question string) (Device, bool) {
	entry, found := strings.CutPrefix(question, questionPrefix)
	if !found {
		return Device{}, false
	}
	d, err := Parse(entry)
	return d, err == nil
}
