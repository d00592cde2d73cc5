package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/docker/cli/opts"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/local"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// maxLabNodes keeps the nodes within 127.0.0.1 … 127.0.0.100.
const maxLabNodes = 100

// labFile is the name of the lab's file in its directory.
const labFile = "lab.json"

// lab is a set of nodes that run as processes of one machine, with all their files in one directory.
type lab struct {
	dir  string
	lock *os.File
	labState
}

// labState is the content of the lab's file.
type labState struct {
	DockerHost string `json:"DockerHost"`
	LogLevel   string `json:"LogLevel"`
	TaskDevice string `json:"TaskDevice"`
	Runtime    string `json:"Runtime,omitempty"`
	OCIRuntime string `json:"OCIRuntime,omitempty"`
	Metrics    bool   `json:"Metrics,omitempty"`
	// Labels and Resources are flags of the nodes: KEY=VALUE for all of them, NODE:KEY=VALUE for one.
	Labels    []string   `json:"Labels,omitempty"`
	Resources []string   `json:"Resources,omitempty"`
	Nodes     []*labNode `json:"Nodes"`
}

// labNode is one node of the lab.
type labNode struct {
	Name    string `json:"Name"`
	Addr    string `json:"Addr"`
	Manager bool   `json:"Manager"`
	// Joined is set once the node has been ready: from then on it resumes from its own disk, until it leaves.
	Joined  bool             `json:"Joined"`
	Process nodelock.Process `json:"Process"`

	dir     string
	alone   bool   // it was started by this command, and found no leader
	waiting string // with alone: describes the tasks that wait for a leader
}

// labNodeName is the name of the node with this index, from 0.
func labNodeName(i int) string { return fmt.Sprintf("node%d", i+1) }

func (n *labNode) socket() string  { return filepath.Join(n.dir, "meshswarm.sock") }
func (n *labNode) host() string    { return "unix://" + n.socket() }
func (n *labNode) logPath() string { return filepath.Join(n.dir, "log") }
func (n *labNode) dataDir() string { return filepath.Join(n.dir, "data") }

// role is the node's role as users see it.
func (n *labNode) role() string {
	if n.Manager {
		return "manager"
	}
	return "worker"
}

func (n *labNode) status() string {
	if n.Process.Alive() {
		return "running"
	}
	return "stopped"
}

// options are the flags that the node is started with.
func (n *labNode) options(s *labState) *local.UpOptions {
	o := local.NewUpOptions()
	o.DataDir, o.Socket = n.dataDir(), n.socket()
	o.Hostname = n.Name
	o.ListenAddr = n.Addr + ":" + command.ControlPort
	o.AdvertiseAddr, o.PublishAddr = n.Addr, n.Addr
	o.DockerHost = s.DockerHost
	o.LogLevel = s.LogLevel
	o.TaskDevice = s.TaskDevice
	o.Runtime, o.OCIRuntime = s.Runtime, s.OCIRuntime
	if s.Metrics {
		o.MetricsAddr = n.Addr + ":9464"
	}
	_ = n.applyLabels(o, s.Labels, s.Resources) // they were checked when the user gave them
	return o
}

// nodePrefix matches a label or resource for a single node.
var nodePrefix = lazyregexp.New(`^(node[0-9]+):(.*)$`)

// applyLabels adds to a node's options the labels and resources that are meant for that node, or for all nodes.
func (n *labNode) applyLabels(o *local.UpOptions, labels, resources []string) error {
	for _, list := range []struct {
		flag string
		from []string
		to   *opts.ListOpts
	}{{"--label", labels, &o.LabelList}, {"--generic-resource", resources, &o.ResourceList}} {
		for _, text := range list.from {
			if m := nodePrefix.FindStringSubmatch(text); m != nil && m[1] != n.Name {
				continue
			} else if m != nil {
				text = m[2]
			}
			if err := list.to.Set(text); err != nil {
				return fmt.Errorf("%s %s: %w", list.flag, text, err)
			}
		}
	}
	_, err := command.ParseGenericResources(o.ResourceList.GetSlice())
	return err
}

// setLabels sets the labels and resources that the nodes have from their next start on.
func (l *lab) setLabels(labels, resources []string) error {
	for _, text := range slices.Concat(labels, resources) {
		if m := nodePrefix.FindStringSubmatch(text); m != nil {
			if _, err := l.node(m[1]); err != nil {
				return err
			}
		}
	}
	for _, n := range l.Nodes {
		if err := n.applyLabels(local.NewUpOptions(), labels, resources); err != nil {
			return err
		}
	}
	l.Labels, l.Resources = labels, resources
	return nil
}

// readLab reads the lab in a directory, even while another command works on it.
func readLab(dir string) (*lab, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(dir, labFile)); err != nil {
		return nil, fmt.Errorf("no lab in %s: `meshswarm lab up` starts one, --dir names another directory", dir)
	}
	l := &lab{dir: dir}
	return l, l.load()
}

// openLab reads the lab in a directory and locks it against other commands until close. The directory may be empty only
// if create is set.
func openLab(dir string, create bool) (*lab, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if !create {
		if _, err := readLab(dir); err != nil {
			return nil, err
		}
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create lab directory: %w: choose another with --dir", err)
	}
	lock, err := os.OpenFile(filepath.Join(dir, "lab.lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lab directory: %w", err)
	}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		lock.Close()
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("lock lab directory %s: %w: choose another with --dir", dir, err)
		}
		return nil, fmt.Errorf("another lab command is using %s: wait for it to finish", dir)
	}
	l := &lab{dir: dir, lock: lock}
	if err := l.load(); err != nil {
		lock.Close()
		return nil, err
	}
	return l, nil
}

func (l *lab) close() { l.lock.Close() }

func (l *lab) path() string { return filepath.Join(l.dir, labFile) }

func (l *lab) load() error {
	text, err := os.ReadFile(l.path())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read lab: %w", err)
	}
	if err := json.Unmarshal(text, &l.labState); err != nil {
		return fmt.Errorf("read lab file %s: %w", l.path(), err)
	}
	for i, n := range l.Nodes {
		// `lab down` removes the directories with these names.
		if name := labNodeName(i); n == nil || n.Name != name {
			return fmt.Errorf("read lab file %s: it is damaged: node %d is not %s", l.path(), i+1, name)
		}
		n.dir = filepath.Join(l.dir, n.Name)
		n.Joined = n.Joined && !config.HasLeft(n.dataDir())
	}
	return nil
}

func (l *lab) save() error {
	text, err := json.MarshalIndent(l.labState, "", "  ")
	if err != nil {
		return err
	}
	if err := durable.WriteFile(l.path(), append(text, '\n')); err != nil {
		return fmt.Errorf("write lab: %w", err)
	}
	return nil
}

// grow adds nodes until the lab has this many, the first ones managers. A lab never shrinks.
func (l *lab) grow(nodes, managers int) error {
	switch {
	case nodes < 1 || nodes > maxLabNodes:
		return fmt.Errorf("--nodes %d: write a number from 1 to %d", nodes, maxLabNodes)
	case managers < 1 || managers > nodes:
		return fmt.Errorf("--managers %d: write a number from 1 to %d, the number of nodes", managers, nodes)
	case nodes < len(l.Nodes):
		return fmt.Errorf("the lab in %s has %d nodes already: `meshswarm lab down` first for a smaller one",
			l.dir, len(l.Nodes))
	}
	for i := len(l.Nodes); i < nodes; i++ {
		name := labNodeName(i)
		n := &labNode{
			Name:    name,
			Addr:    fmt.Sprintf("127.0.0.%d", i+1),
			Manager: i < managers,
			dir:     filepath.Join(l.dir, name),
		}
		if err := command.CheckSocketPath(n.socket()); err != nil {
			return err
		}
		l.Nodes = append(l.Nodes, n)
	}
	return nil
}

func (l *lab) node(name string) (*labNode, error) {
	for _, n := range l.Nodes {
		if n.Name == name {
			return n, nil
		}
	}
	return nil, fmt.Errorf("the lab in %s has no node %q: `meshswarm lab ps` lists them", l.dir, name)
}
