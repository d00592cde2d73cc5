package hostdevices

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"
	cdi "tags.cncf.io/container-device-interface/specs-go"

	"github.com/meshswarm/meshswarm/state/devices"
)

// SystemSpecDirs returns the directories in which every engine looks for CDI specs. Later ones take precedence.
func SystemSpecDirs() []string { return []string{"/etc/cdi", "/var/run/cdi"} }

// SpecDirs returns the directories of the built-in engine, which include one for an account without root. None of them
// may come from a project, because the hooks of a spec run as the node's account.
func SpecDirs() []string {
	config, err := os.UserConfigDir()
	if err != nil {
		return SystemSpecDirs()
	}
	return append(SystemSpecDirs(), filepath.Join(config, "cdi"))
}

// RunHook is the only kind of hook that the built-in engine runs. Such hooks prepare the container's files. The other
// kinds act on the machine, or on the control group, and would need root.
const RunHook = "createContainer"

// Specs are the CDI specs of a machine at one moment.
type Specs struct {
	dirs   []string
	byName map[string]specDevice // by KIND=NAME
	// Broken has an error for each file that could not be read.
	Broken []error
}

// specDevice is a device in a spec.
type specDevice struct {
	cdi.Device
	spec *cdi.Spec
	file string
}

// ReadSpecs reads the specs in some directories, which need not exist.
func ReadSpecs(dirs []string) *Specs {
	s := &Specs{dirs: dirs, byName: map[string]specDevice{}}
	for _, dir := range dirs {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.Broken = append(s.Broken, err)
		}
		for _, e := range entries {
			if ext := filepath.Ext(e.Name()); e.IsDir() || (ext != ".json" && ext != ".yaml") {
				continue
			}
			file := filepath.Join(dir, e.Name())
			text, err := os.ReadFile(file)
			if err == nil {
				err = s.add(file, text)
			}
			if err != nil {
				s.Broken = append(s.Broken, err)
			}
		}
	}
	return s
}

// add adds the devices of a spec in YAML or JSON.
func (s *Specs) add(file string, text []byte) error {
	spec := &cdi.Spec{}
	if err := yaml.Unmarshal(text, spec); err != nil {
		return fmt.Errorf("%s is not a CDI spec: %s", file, strings.Join(strings.Fields(err.Error()), " "))
	}
	hasGaps := func(e cdi.ContainerEdits) bool {
		return slices.Contains(e.DeviceNodes, nil) || slices.Contains(e.Mounts, nil) || slices.Contains(e.Hooks, nil)
	}
	if spec.Kind == "" || len(spec.Devices) == 0 {
		return fmt.Errorf("%s is not a CDI spec: it lacks a kind or devices", file)
	}
	for _, d := range spec.Devices {
		if hasGaps(d.ContainerEdits) || hasGaps(spec.ContainerEdits) {
			return fmt.Errorf("%s is not a CDI spec: a list has an empty entry", file)
		}
	}
	for _, d := range spec.Devices {
		name, later := spec.Kind+"="+d.Name, specDevice{d, spec, file}
		if earlier, found := s.byName[name]; !found || later.isCurrent() || !earlier.isCurrent() {
			s.byName[name] = later
		}
	}
	return nil
}

// isCurrent reports whether all files of a device exist. The toolkit renews only its own spec after a driver's update.
func (d specDevice) isCurrent() bool {
	var e Edits
	return e.add(d, d.spec.ContainerEdits) == nil && e.add(d, d.ContainerEdits) == nil
}

// Names returns the names of all devices, as KIND=NAME, sorted.
func (s *Specs) Names() []string { return slices.Sorted(maps.Keys(s.byName)) }

// Choose returns the names of the devices that satisfy a request for CDI devices, and that containers can use.
func (s *Specs) Choose(d devices.Device, a Access) (names []string, _ error) {
	if d.Count == 0 {
		err := s.check(d.Source(), a)
		triesEach := d.Name == devices.All && (errors.Is(err, ErrMissing) || errors.Is(err, errForbidden))
		if !triesEach {
			return []string{d.Source()}, err
		}
	}
	var unusable error
	for _, name := range s.units(d.Kind) {
		if err := s.check(name, a); err != nil {
			unusable = cmp.Or(unusable, err)
			continue
		}
		names = append(names, name)
	}
	switch {
	case len(names) >= max(1, d.Count):
		return names[:cmp.Or(d.Count, len(names))], nil
	case unusable != nil:
		return nil, unusable
	case len(names) > 0:
		return nil, missing("it has only %d of %s", len(names), d.Kind)
	}
	return nil, s.lacks(d.Kind)
}

// units returns one name for each device of a kind. NVIDIA's specs list a GPU by its index, by its UUID, and in "all".
func (s *Specs) units(kind string) []string {
	var indexed, others []string
	for _, name := range s.Names() {
		d := s.byName[name]
		if _, err := strconv.Atoi(d.Name); d.spec.Kind == kind && err == nil {
			indexed = append(indexed, name)
		} else if d.spec.Kind == kind && d.Name != devices.All {
			others = append(others, name)
		}
	}
	slices.SortStableFunc(indexed, func(a, b string) int { return len(a) - len(b) })
	if _, hasAll := s.byName[kind+"="+devices.All]; hasAll && len(others) == 0 { // as under WSL
		others = []string{kind + "=" + devices.All}
	}
	if len(indexed) > 0 {
		return indexed
	}
	return others
}

// lacks returns the error for a name or a kind that no spec has.
func (s *Specs) lacks(name string) error {
	kind, _, _ := strings.Cut(name, "=")
	if units := s.units(kind); len(units) > 0 {
		return missing("its CDI specs lack %s, and have %s", name, strings.Join(units, ", "))
	}
	if len(s.Broken) > 0 {
		return missing("it has no CDI spec for %s, and %v", kind, s.Broken[0])
	}
	text := fmt.Sprintf("it has no CDI spec for %s in %s", kind, strings.Join(s.dirs, ", "))
	if kind == devices.NVIDIA && len(s.dirs) > 0 {
		text += fmt.Sprintf(": if it has such a GPU, run `%s`", generate(filepath.Join(s.writableDir(), "nvidia.yaml")))
	}
	// Nodes with different accounts then give the same reason, which a deploy prints once.
	if home, err := os.UserHomeDir(); err == nil && home != "/" {
		text = strings.NewReplacer(" "+home+"/", " $HOME/", "="+home+"/", "=$HOME/").Replace(text)
	}
	return missingError(text)
}

// writableDir returns the directory in which this account would keep a spec.
func (s *Specs) writableDir() string {
	if last := s.dirs[len(s.dirs)-1]; os.Getuid() != 0 && !slices.Contains(SystemSpecDirs(), last) {
		return last
	}
	return s.dirs[0]
}

func generate(file string) string { return "nvidia-ctk cdi generate --output=" + file }

// check returns an error unless a device is in a spec that is up to date, and containers can use it.
func (s *Specs) check(name string, a Access) error {
	if _, err := s.Edits([]string{name}); err != nil {
		return err
	}
	d := s.byName[name]
	var own Edits
	if err := own.add(d, d.ContainerEdits); err != nil {
		return err
	}
	for _, f := range own.Files {
		if err := a.check(f, "rw"); errors.Is(err, errForbidden) {
			return blockedError{err}
		}
	}
	return a.Check(own.Files, "rw")
}

// Edits is what a container needs for some CDI devices.
type Edits struct {
	Files  []File
	Env    []string
	Mounts []cdi.Mount
	Hooks  []cdi.Hook
	Groups []uint32
}

// Edits returns what a container needs for the devices with some names.
func (s *Specs) Edits(names []string) (e Edits, _ error) {
	var applied []*cdi.Spec
	for _, name := range names {
		d, found := s.byName[name]
		if !found {
			return Edits{}, s.lacks(name)
		}
		if !slices.Contains(applied, d.spec) {
			applied = append(applied, d.spec)
			if err := e.add(d, d.spec.ContainerEdits); err != nil {
				return Edits{}, err
			}
		}
		if err := e.add(d, d.ContainerEdits); err != nil {
			return Edits{}, err
		}
	}
	return e, nil
}

// add adds the edits of a device, or those of its whole spec.
func (e *Edits) add(d specDevice, edits cdi.ContainerEdits) error {
	if len(edits.NetDevices) > 0 || edits.IntelRdt != nil {
		return fmt.Errorf("%s has netDevices or intelRdt, which are not supported", d.file)
	}
	for _, node := range edits.DeviceNodes {
		source := cmp.Or(node.HostPath, node.Path)
		files, err := Find(source, node.Path)
		if errors.Is(err, ErrMissing) {
			return d.stale(source)
		}
		if err != nil {
			return err
		}
		e.Files = append(e.Files, files...)
	}
	for _, m := range edits.Mounts {
		if _, err := os.Stat(m.HostPath); IsBind(*m) && errors.Is(err, fs.ErrNotExist) {
			return d.stale(m.HostPath)
		}
		e.Mounts = append(e.Mounts, *m)
	}
	for _, h := range edits.Hooks {
		if _, err := os.Stat(h.Path); errors.Is(err, fs.ErrNotExist) {
			return d.stale(h.Path)
		}
		e.Hooks = append(e.Hooks, *h)
	}
	e.Env = append(e.Env, edits.Env...)
	e.Groups = append(e.Groups, edits.AdditionalGIDs...)
	return nil
}

// IsBind reports whether a mount of a spec is a bind mount.
func IsBind(m cdi.Mount) bool { return m.Type == "" || m.Type == "bind" || m.Type == "none" }

// stale returns the error for a spec that names a missing file, as after an update of the driver.
func (d specDevice) stale(path string) error {
	remedy := "generate it again"
	isOnDemand := strings.HasPrefix(path, "/dev/nvidia-uvm") || path == "/dev/nvidia-modeset" ||
		path == "/dev/nvidiactl"
	switch {
	case isOnDemand: // a new spec would leave it out, and CUDA would fail
		remedy = "run `sudo nvidia-ctk system create-device-nodes --control-devices --load-kernel-modules`, now and " +
			"at each boot"
	case d.spec.Kind == devices.NVIDIA:
		remedy = "run `" + generate(d.file) + "`"
	}
	return blockedError{fmt.Errorf("the CDI spec %s names %s, which is missing: %s", d.file, path, remedy)}
}
