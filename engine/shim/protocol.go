package shim

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/engine/native/supervisor"
	"github.com/meshswarm/meshswarm/internal/fdpass"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

// Files in a container's directory.
const (
	specFile   = "shim.json"
	socketFile = "shim.sock"
	lockFile   = "shim.lock" // locked while the shim lives
	pidFile    = "pid"
	exitFile   = "exit.json"
	panicFile  = "panic.log" // the standard error of gVisor's kernel
	// LogFile has the container's output, as Docker's json-file driver writes it.
	LogFile = "container-json.log"
	// BundleDir is the OCI bundle.
	BundleDir = "bundle"
	// BundleConfig is its configuration.
	BundleConfig = BundleDir + "/config.json"
	// A shim mounts these directories for its container: the terminals, the /sys of its network, and the files that say
	// how much memory the container has where no control group does.
	TerminalsDir = "pts"
	SysfsDir     = "sys"
	LimitsDir    = "limits"
	// RuntimeLog has the errors of the OCI runtime.
	RuntimeLog = "runtime.log"
)

// Spec says what a shim runs. The engine writes it before the start.
type Spec struct {
	ID string `json:"id"`
	// Runtime is the command line of an OCI runtime with its global flags, such as ["runsc", "--rootless"]. Empty: Args
	// is a program that runs directly in the shim's namespaces.
	Runtime []string `json:"runtime,omitempty"`
	Args    []string `json:"args,omitempty"`
	// Sandbox is the shared directory of the sandbox that this container is. The shim then runs no program, but sets
	// the network up itself.
	Sandbox string `json:"sandbox,omitempty"`
	// TakesOver is the directory of the sandbox's container, for the container of a task. Once that runs, its shim
	// serves the sandbox, too, and the sandbox's own shim ends.
	TakesOver string `json:"takes_over,omitempty"`
	// Native is set for runtimes that need a root file system from the shim. Files is set if that file system uses the
	// changes of another container, and is that container's directory.
	Native *Native `json:"native,omitempty"`
	Files  string  `json:"files,omitempty"`
	// Plain is set where the shim and its container have no namespaces.
	Plain *Plain `json:"plain,omitempty"`
	// Launch: the runtime is the native one, and Runtime has only the path of this program.
	Launch bool `json:"launch,omitempty"`
	// Supervisor says which system calls the shim answers. Filters are the compiled seccomp filters that it installs.
	Supervisor supervisor.Config `json:"supervisor,omitzero"`
	Filters    [][]byte          `json:"filters,omitempty"`
	// Corrections is a filter that is installed before them.
	Corrections []byte `json:"corrections,omitempty"`
	// Build: the container is part of a build. It has a low priority, its files need not reach the disk, and it is
	// killed when the engine stops following it.
	Build bool `json:"build,omitempty"`
	// SharedTmpfs and then Subpaths are mounted before the start.
	SharedTmpfs []SharedTmpfs `json:"shared_tmpfs,omitempty"`
	Subpaths    []Subpath     `json:"subpaths,omitempty"`
	// Network: the shim has a new network namespace.
	Network bool `json:"network,omitempty"`
	// StopSignal is sent to the container when the shim gets SIGTERM, and SIGKILL after StopTime, unless that is
	// negative.
	StopSignal int           `json:"stop_signal,omitempty"`
	StopTime   time.Duration `json:"stop_time,omitempty"`
	// State is gVisor's file about the container. Other runtimes need none: the ID of the first process shows that it
	// runs.
	State string `json:"state,omitempty"`
	// UID and GID are the user and group that the runtime's account has in the container; zero: root. gVisor's is root.
	UID int `json:"uid,omitempty"`
	GID int `json:"gid,omitempty"`
	// Range is set if the container has the range of IDs of an account other than root.
	Range *Range `json:"range,omitempty"`
	// DeviceEnv and DeviceGroups are the variables and groups that CDI devices give to each process of the container.
	DeviceEnv    []string `json:"device_env,omitempty"`
	DeviceGroups []uint32 `json:"device_groups,omitempty"`
	// MemoryLimit is how many bytes the container may use, and PidsLimit how many processes and threads it may have,
	// where the shim has to see to that; zero: no limit.
	MemoryLimit int64 `json:"memory_limit,omitempty"`
	PidsLimit   int64 `json:"pids_limit,omitempty"`
	// Unit is the systemd unit into which the engine moves the shim; empty: none. GroupLimits are the files of the
	// control group that the container gets there, with their values.
	Unit        string            `json:"unit,omitempty"`
	GroupLimits map[string]string `json:"group_limits,omitempty"`
	// Sysctls are set before the start, in the shim's network namespace.
	Sysctls map[string]string `json:"sysctls,omitempty"`
	// IPC are the sysctls of an IPC namespace that the shim makes for the container; without any, its runtime makes
	// one.
	IPC map[string]string `json:"ipc,omitempty"`
	// TTY: the container has a terminal. Stdin: its standard input is open.
	TTY   bool `json:"tty,omitempty"`
	Stdin bool `json:"stdin,omitempty"`
	// StdinStays keeps the container's standard input open when a client's input ends.
	StdinStays bool `json:"stdin_stays,omitempty"`
	// Console is the first height and width of the terminal.
	Console [2]uint `json:"console,omitzero"`
	// Clients is how many clients want the output from the beginning: the container starts when they are attached.
	Clients int `json:"clients,omitempty"`
	// LogSize and LogFiles limit the log, in bytes for each file and in files; zero: no limit.
	LogSize  int64 `json:"log_size,omitempty"`
	LogFiles int   `json:"log_files,omitempty"`
	// LogAttrs are added to each line of the log, for programs that collect its files.
	LogAttrs map[string]string `json:"log_attrs,omitempty"`
}

// Range is what a container gets beyond the account's range of IDs.
type Range struct {
	// UID and GID are outside of the range, and take the place of its last IDs; zero: none.
	UID uint32 `json:"uid,omitempty"`
	GID uint32 `json:"gid,omitempty"`
	// User and Group belong to the first process. With Files, that user may use the account's files. With Groups,
	// it and root keep the account's supplementary groups instead of their own.
	User   uint32 `json:"user,omitempty"`
	Group  uint32 `json:"group,omitempty"`
	Files  bool   `json:"files,omitempty"`
	Groups bool   `json:"groups,omitempty"`
	// GroupsForAll extends Groups to every user, and no process can change its groups. A device needs one of them.
	GroupsForAll bool `json:"groups_for_all,omitempty"`
	// Ping is a value for PingGroups in the network that the container joins. That network's shim sets it.
	Ping string `json:"ping,omitempty"`
}

// PingGroups is the sysctl with the groups that may open ICMP sockets.
const PingGroups = "net.ipv4.ping_group_range"

// Plain describes a container without namespaces (engine/gvisor).
type Plain struct {
	// Sandbox is the directory of the sandbox that has its networks; empty: it has the machine's, or only loopback.
	Sandbox string `json:"sandbox,omitempty"`
	// Read and Write are the directories that Landlock allows for a program that runs directly (Spec.Args).
	Read  []string `json:"read,omitempty"`
	Write []string `json:"write,omitempty"`
	// Unconfined: its processes run without Landlock.
	Unconfined bool `json:"unconfined,omitempty"`
}

// EndSignal asks the runtime of a Plain container to kill it. The container's TCP/IP stack is in the sentry, so killing
// the sentry would end its connections without telling the peers.
const EndSignal = syscall.SIGUSR1

// Subpath is a file or directory in a volume. Containers can replace it with a link, so it is not mounted by its path.
type Subpath struct {
	Volume string `json:"volume"`
	Path   string `json:"path"`
	To     string `json:"to"`
}

// Write writes the spec into a container's directory.
func (s Spec) Write(dir string) error {
	return jsonfile.Write(filepath.Join(dir, specFile), s)
}

// ReadSpec reads the spec of the last start from a container's directory.
func ReadSpec(dir string) (s Spec, err error) {
	err = jsonfile.Read(filepath.Join(dir, specFile), &s)
	return s, err
}

// Exit is how a container ended.
type Exit struct {
	Code     int       `json:"code"`
	OOM      bool      `json:"oom,omitempty"`
	Error    string    `json:"error,omitempty"` // it did not start, or its runtime died
	Finished time.Time `json:"finished"`
	// With emulated users, these describe a process that has failed soon after its start: its user, unless that is
	// root, and its name if it is a set-user-ID program.
	UID    uint32 `json:"uid,omitempty"`
	GID    uint32 `json:"gid,omitempty"`
	Setuid string `json:"setuid,omitempty"`
	// Unmet is the program that Client.Watch has reported, or would have.
	Unmet string `json:"unmet,omitempty"`
}

// ReadExit returns how the container of a directory ended; os.ErrNotExist if it has not.
func ReadExit(dir string) (e Exit, err error) {
	err = jsonfile.Read(filepath.Join(dir, exitFile), &e)
	return e, err
}

// request is the first message of a connection. Descriptors come with it.
type request struct {
	Do string `json:"do"`
	// Dir is the directory of the container to spawn, or SharedTmpfs.Dir.
	Dir string `json:"dir,omitempty"`
	// Args are arguments of the runtime, before the container's ID; After come behind it.
	Args  []string `json:"args,omitempty"`
	After []string `json:"after,omitempty"`
	// Signal is a number.
	Signal int `json:"signal,omitempty"`
	// Reason is why the container is killed.
	Reason string `json:"reason,omitempty"`
	// Process is an OCI process, for exec. TTY: the first descriptor is a terminal. Program: it runs this program with
	// Args, which the container's image does not have.
	Process json.RawMessage `json:"process,omitempty"`
	TTY     bool            `json:"tty,omitempty"`
	Program bool            `json:"program,omitempty"`
	// Attended: the process is killed when the connection ends.
	Attended bool `json:"attended,omitempty"`
	// Stdin, Stdout, Stderr say which descriptors come with the request, in this order.
	Stdin  bool `json:"stdin,omitempty"`
	Stdout bool `json:"stdout,omitempty"`
	Stderr bool `json:"stderr,omitempty"`
	Height int  `json:"height,omitempty"`
	Width  int  `json:"width,omitempty"`
}

// What a request may ask for.
const (
	doWait    = "wait"    // answers when the container has started, and when it has ended
	doSpawn   = "spawn"   // starts the shim of another container in the same namespaces
	doSignal  = "signal"  // sends a signal to the container's first process
	doRuntime = "runtime" // calls the runtime, and returns its output
	doExec    = "exec"    // runs another process in the container
	doAttach  = "attach"  // connects to the container's input and output
	doResize  = "resize"  // sets the size of the container's terminal
	doMemory  = "memory"  // kills the container because of its memory
	doYield   = "yield"   // passes a sandbox to the caller, which is the shim of its task
	doTmpfs   = "tmpfs"   // passes a volume's tmpfs to the caller, which is the shim of another container
)

// reply is an answer; some requests have several.
type reply struct {
	Error   string `json:"error,omitempty"`
	Output  []byte `json:"output,omitempty"`
	Code    int    `json:"code,omitempty"`
	Started int    `json:"started,omitempty"` // a process ID of the host
	Exit    *Exit  `json:"exit,omitempty"`
	OOM     bool   `json:"oom,omitempty"`   // a process has been killed for its memory
	Unmet   string `json:"unmet,omitempty"` // a program that emulated users cannot satisfy
}

// maxRequest bounds a request; maxFiles are the most descriptors that come with one.
const (
	maxRequest = 1 << 20
	maxFiles   = 3
)

// send writes a request and its descriptors.
func send(c *net.UnixConn, r request, files ...*os.File) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if len(data) >= maxRequest {
		return errors.New("the request is too large")
	}
	// The descriptors come with the first byte.
	if err := fdpass.Write(c, data[:1], files...); err != nil {
		return fmt.Errorf("send to the container's shim: %w", err)
	}
	if _, err := c.Write(append(data[1:], '\n')); err != nil {
		return fmt.Errorf("send to the container's shim: %w", err)
	}
	return nil
}

// receive reads a request and its descriptors.
func receive(c *net.UnixConn) (r request, files []*os.File, err error) {
	first := make([]byte, 1)
	n, fds, err := fdpass.Read(c, first, maxFiles)
	if err != nil || n == 0 {
		return r, nil, io.EOF
	}
	if err := json.NewDecoder(io.MultiReader(bytesOf(first), io.LimitReader(c, maxRequest))).Decode(&r); err != nil {
		fdpass.Close(fds...)
		return r, nil, err
	}
	return r, fdpass.Files(fds), nil
}

func closeAll(files []*os.File) {
	for _, f := range files {
		_ = f.Close()
	}
}

// Clean removes what the last run of a container has left in its directory, except for its log.
func Clean(dir string) error {
	for _, name := range []string{exitFile, panicFile, pidFile, socketFile} {
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}
