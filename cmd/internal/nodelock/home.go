package nodelock

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/adrg/xdg"

	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// maxLabel keeps the paths of sockets short.
const maxLabel = 20

// Home is this machine's part of the account's home directory.
type Home struct {
	// Label is in the names of this machine's files. It is empty unless machines share the home. It is made from the
	// host name, and stays the same once Register has recorded it.
	Label string
	// DataDir is the default data directory.
	DataDir string
	// RunDir stands in for the runtime directory of an account that has none.
	RunDir string

	host host
}

// host is what this package reads from the machine and the account. Tests replace it.
type host struct {
	homeDirs
	identify  func() identity
	onNetwork func(path string) bool
}

// homeDirs are the account's home directory, and those of the XDG Base Directory Specification.
type homeDirs struct{ home, data, config, state string }

func thisHost() host {
	dirs := homeDirs{home: xdg.Home, data: xdg.DataHome, config: xdg.ConfigHome, state: xdg.StateHome}
	return host{homeDirs: dirs, identify: sync.OnceValue(identify), onNetwork: filesystem.OnNetwork}
}

// homes maps homeDirs to their Home, so that a command's defaults do not change while it runs.
var homes sync.Map

// FindHome returns this machine's part of the home directory. It writes nothing. Root keeps nothing in its home, and
// gets the zero value.
func FindHome() Home {
	if os.Geteuid() == 0 {
		return Home{}
	}
	h := thisHost()
	found, ok := homes.Load(h.homeDirs)
	if !ok {
		found, _ = homes.LoadOrStore(h.homeDirs, h.findHome())
	}
	return found.(Home)
}

func (h host) findHome() Home {
	home := Home{DataDir: h.dataDir(""), RunDir: filepath.Join(h.state, "meshswarm", "run"), host: h}
	plain, err := h.lastOwner(home.DataDir)
	hasPlainNode := err == nil && !plain.Elsewhere
	machines := h.machines()
	isShared := len(machines) > 0 || plain.Elsewhere || h.onNetwork(h.data) || h.onNetwork(h.config)
	if !isShared {
		return home
	}
	home.Label = h.label(machines)

	_, err = os.Stat(filepath.Join(h.dataDir(home.Label), lockName))
	hasLabelledNode := err == nil
	isLocal := !plain.Elsewhere && !h.isShared(home.DataDir) // by XDG_DATA_HOME or a link
	if hasLabelledNode || (!hasPlainNode && !isLocal) {
		home.DataDir = h.dataDir(home.Label)
	}
	keepsPlainSocket := hasPlainNode && !hasLabelledNode && (!isLocal || isBelow(plain.Socket, home.RunDir))
	if !keepsPlainSocket {
		home.RunDir += "@" + home.Label
	}
	return home
}

// dataDir returns the default data directory for a label. Without one, it is the plain directory.
func (h host) dataDir(label string) string {
	if label == "" {
		return filepath.Join(h.data, "meshswarm")
	}
	return filepath.Join(h.data, "meshswarm@"+label)
}

// isShared reports whether other machines see a directory. On the file server, only their records show that.
func (h host) isShared(dir string) bool {
	if h.onNetwork(dir) {
		return true
	}
	return isBelow(dir, h.home) && !h.onNetwork(h.home) && len(h.machines()) > 0
}

func isBelow(path, dir string) bool { return strings.HasPrefix(path, dir+string(filepath.Separator)) }

// machinesDir has a file for each machine that has a node in a shared home, named by its label.
func (h host) machinesDir() string { return filepath.Join(h.state, "meshswarm", "machines") }

func (h host) machineFile(label string) string { return filepath.Join(h.machinesDir(), label+".json") }

// machines returns the recorded machines by label. A record that cannot be read counts as none, so its label goes to
// the machine with that name.
func (h host) machines() map[string]Machine {
	all := map[string]Machine{}
	files, _ := os.ReadDir(h.machinesDir())
	for _, f := range files {
		var m Machine
		label, isRecord := strings.CutSuffix(f.Name(), ".json")
		if isRecord && label == labelFor(label, len(label)) && jsonfile.Read(h.machineFile(label), &m) == nil {
			all[label] = m
		}
	}
	return all
}

// label returns the label of the record that is most like this machine, or else an unused one.
func (h host) label(machines map[string]Machine) string {
	self := h.identify()
	best, bestLikeness := "", 0
	for label, m := range machines {
		likeness := self.likeness(m)
		if likeness == 0 || (self.lacksCard(m) && h.runsElsewhere(label)) {
			continue
		}
		if likeness > bestLikeness || (likeness == bestLikeness && label < best) {
			best, bestLikeness = label, likeness
		}
	}
	if best != "" {
		return best
	}
	name := labelFor(self.Name, maxLabel)
	for label, n := name, 2; ; n++ {
		_, isTaken := machines[label]
		if last, _ := h.lastOwner(h.dataDir(label)); !isTaken && !last.Elsewhere {
			return label
		}
		label = fmt.Sprint(name, "-", n)
	}
}

func (h host) runsElsewhere(label string) bool {
	last, _ := h.lastOwner(h.dataDir(label))
	return last.Locked && last.Elsewhere
}

var notInLabel = lazyregexp.New(`[^a-z0-9-]+`)

// labelFor shortens a host name to what may be in the names of files and units.
func labelFor(name string, length int) string {
	name, _, _ = strings.Cut(strings.ToLower(name), ".")
	name = notInLabel.ReplaceAllString(name, "-")
	return cmp.Or(name[:min(len(name), length)], "machine")
}

// IsRegistered reports whether Register has recorded this machine.
func (home Home) IsRegistered() bool {
	_, err := os.Stat(home.host.machineFile(home.Label))
	return home.Label != "" && err == nil
}

// Register records this machine under its label, if the home is shared. Each start of a node calls it, so the record
// follows the machine's changes.
func (home Home) Register() error {
	if home.Label == "" {
		return nil
	}
	h := home.host
	earlier := h.machines()[home.Label]
	now := h.identify().record(earlier)
	if now == earlier {
		return nil
	}
	err := os.MkdirAll(h.machinesDir(), 0o700)
	if err == nil {
		err = durable.WriteJSON(h.machineFile(home.Label), now)
	}
	if err != nil {
		return fmt.Errorf("record this machine in the shared home directory: %w", err)
	}
	return nil
}

// Unregister undoes Register.
func (home Home) Unregister() error {
	if !home.IsRegistered() {
		return nil
	}
	err := os.Remove(home.host.machineFile(home.Label))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if os.Remove(home.host.machinesDir()) == nil {
		_ = os.Remove(filepath.Dir(home.host.machinesDir())) // it may have other files
	}
	return nil
}

// MachinesDir returns the directory in which Register records machines.
func (home Home) MachinesDir() string { return home.host.machinesDir() }

// OtherMachines returns the sorted names of the other machines that have a node in this home.
func (home Home) OtherMachines() (names []string) {
	if home.Label == "" {
		return nil
	}
	for label, m := range home.host.machines() {
		if label != home.Label {
			names = append(names, m.Name)
		}
	}
	if plain, _ := home.host.lastOwner(home.host.dataDir("")); plain.Elsewhere {
		names = append(names, plain.Where())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// StoppedElsewhere returns the default data directories of other machines whose nodes do not run.
func (home Home) StoppedElsewhere() (dirs []string) {
	if home.Label == "" {
		return nil
	}
	all := []string{home.host.dataDir("")}
	for label := range home.host.machines() {
		all = append(all, home.host.dataDir(label))
	}
	slices.Sort(all)
	return slices.DeleteFunc(all, func(dir string) bool {
		last, _ := home.host.lastOwner(dir)
		return last.Locked || !last.Elsewhere
	})
}
