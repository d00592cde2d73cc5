package local

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/agent/node/binary"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/filesystem"
)

// What a command may do with the data directory of another machine's stopped node.
const takeOver, leaveAlone = true, false

// lastOwner is nodelock.LastOwner, and finds the machine of an unclaimed node by the name that it had in its swarm.
func lastOwner(dir string) (nodelock.Owner, error) {
	last, err := nodelock.LastOwner(dir)
	if last.Unclaimed {
		here, _ := os.Hostname()
		last.Machine.Name = agent.ReadLastMembership(dir).Hostname
		last.Elsewhere = last.Machine.Name != "" && last.Machine.Name != here
	}
	return last, err
}

// checkOwnDir refuses the data directory of another machine's node, unless that has stopped and mayTakeOver is set.
func checkOwnDir(dir string, mayTakeOver bool) error {
	last, _ := lastOwner(dir) // there may be none
	switch {
	case !last.Elsewhere:
		return nil
	case last.Locked:
		return last.InUseError(dir)
	case mayTakeOver || command.IsRoot(): // root's default directory is never shared
		return nil
	}
	return fmt.Errorf("the node of %s has last run on %s: run this command there, or take the node over with "+
		"`meshswarm up --detach --data-dir %s`, or start a new node with another --data-dir",
		dir, last.Where(), output.ShellWord(dir))
}

// checkMachine is what `up` checks and says about other machines, before it starts a node. namesDir is set if
// --data-dir was given.
func checkMachine(p *command.Program, o *UpOptions, namesDir bool) error {
	if err := checkOwnDir(o.DataDir, namesDir); err != nil {
		return err
	}
	if o.readyFD != 0 { // the command that has spawned this process has printed the notes
		return nil
	}
	last, err := lastOwner(o.DataDir)
	if last.Elsewhere || last.Moved {
		joinsAgain := o.Join != "" && agent.ReadLastMembership(o.DataDir).NodeID != ""
		by := takeOverBy{joinsAgain: joinsAgain, namesDir: namesDir, attended: p.Attended()}
		by.mayBeShared = !command.IsRoot() && filesystem.MayBeShared(o.DataDir)
		return announceTakeOver(p.Err, o.DataDir, last, by)
	}
	if err == nil || namesDir {
		return nil
	}
	if stopped := nodelock.FindHome().StoppedElsewhere(); len(stopped) > 0 {
		fmt.Fprintf(p.Err, "note: this machine gets a new node. The home directory also has stopped nodes of other "+
			"machines, which --data-dir would take over: %s\n", strings.Join(stopped, ", "))
	}
	return nil
}

// checkNotMoved refuses a stopped node that has last run on another machine, for `node add`. Its user wants one more
// node, and would not see the note of `up`. Root's default directory is never shared.
func checkNotMoved(dir string, isRoot bool) error {
	if last, _ := lastOwner(dir); last.Moved && !isRoot {
		return movedError(dir, last)
	}
	return nil
}

// movedError refuses a stopped node of which it is unknown whether its machine still has it.
func movedError(dir string, last nodelock.Owner) error {
	return fmt.Errorf("the node of %s has last run on %s, which may share this directory: start the node there, and "+
		"repeat this command, which then creates a separate node. If that machine is gone, or has become this one, "+
		"continue its node here with `meshswarm up --detach --data-dir %s`", dir, last.Where(), output.ShellWord(dir))
}

// takeOverBy describes the command that starts another machine's node.
type takeOverBy struct {
	// joinsAgain is set for --join with a node that is already in a swarm.
	joinsAgain bool
	namesDir   bool
	// attended is set for a user at a terminal. A script must go on: it repeats --join also on a restored disk.
	attended bool
	// mayBeShared is not set for a local disk, which has left the other machine, or is a copy.
	mayBeShared bool
}

// announceTakeOver says that this machine continues the node of another, or refuses that if a new node was meant.
func announceTakeOver(out io.Writer, dir string, last nodelock.Owner, by takeOverBy) error {
	if by.mayBeShared && !by.namesDir {
		return movedError(dir, last)
	}

	separate := fmt.Sprintf("start the node on %s, and repeat this command while it runs", last.Where())
	if by.joinsAgain && by.attended && !by.namesDir {
		return fmt.Errorf("the data directory has the node that has last run on %s, which is in a swarm already. To "+
			"take it over, leave out --join and the token. For a separate node, choose another --data-dir, or, if "+
			"the machines share this home directory, %s", last.Where(), separate)
	}
	fmt.Fprintf(out, "note: this machine takes over the node that has last run on %s\n", last.Where())
	if by.joinsAgain {
		fmt.Fprintln(out, "note: that node is in a swarm already, so --join adds no new node")
	}
	if last.Moved && by.namesDir {
		fmt.Fprintln(out, "note: for a separate node instead, stop this one, and choose another --data-dir")
	} else if last.Moved {
		fmt.Fprintf(out, "note: if the machines share this home directory and each needs its own node, run "+
			"`meshswarm down` here, %s\n", separate)
	}
	return nil
}

// startedForOtherMachine reports whether this process runs in a unit that `boot on` has written for another machine's
// node. Conditions in the unit cannot rule that out: clones share their ID, and a file server's unit has none.
func startedForOtherMachine(dataDir string) bool {
	s := newSystemd()
	groups, _ := os.ReadFile("/proc/self/cgroup") // without it, the unit is not known
	names := unitNames(string(groups))
	if s.label == "" || len(names) < 2 {
		return false
	}
	starter := s.withUnit(names[len(names)-1])
	if !starter.isWrittenFor(dataDir) {
		return false
	}
	last, _ := nodelock.LastOwner(dataDir)
	return starter.path != s.path || last.Elsewhere
}

// sharers describes the other machines that may run the binary at a path; "" if there are none.
func sharers(program string) string {
	names := nodelock.FindHome().OtherMachines()
	home, _ := os.UserHomeDir()
	inHome := strings.HasPrefix(program, home+"/")
	if len(names) == 0 || (!inHome && !filesystem.OnNetwork(program)) {
		return ""
	}
	return "the other machines with this home directory (" + strings.Join(names, ", ") + ")"
}

// checkSharedProgram refuses to replace the installed binary by a different one while other machines use it. They would
// run the new one from their next start, even if it is older or of another architecture.
func checkSharedProgram(installed, sent string) error {
	others := sharers(installed)
	if others == "" || filepath.Base(sent) == "meshswarm" {
		return nil
	}
	old, err := binary.Sum(installed)
	if sum, _ := binary.Sum(sent); err != nil || sum == old {
		return nil
	}
	return fmt.Errorf("it needs another binary than %s, which %s use: upgrade their nodes to that binary, or install "+
		"it in another directory there, and join with the command that `meshswarm join-token worker` prints",
		installed, others)
}

// pinsDir is beside a binary on a network file system. It has a hard link to each version that a machine still runs.
// Without one, the server would delete the file when another machine replaces it, and its processes here would crash.
const pinsDir = ".meshswarm.running"

// pinProgram links this process's binary into pinsDir, and removes this machine's links that it no longer needs.
func pinProgram() error {
	label := nodelock.FindHome().Label
	program, err := os.Executable()
	if err != nil || label == "" || !filesystem.OnNetwork(program) {
		return err
	}
	if unix.Access(filepath.Dir(program), unix.W_OK) != nil { // no node can replace it either
		return nil
	}
	self, err := os.Stat("/proc/self/exe")
	if err != nil {
		return err
	}
	dir := filepath.Join(filepath.Dir(program), pinsDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	pin := filepath.Join(dir, fmt.Sprint(label, ".", self.Sys().(*syscall.Stat_t).Ino))
	err = unix.Linkat(unix.AT_FDCWD, "/proc/self/exe", unix.AT_FDCWD, pin, unix.AT_SYMLINK_FOLLOW)
	if err != nil && !os.IsExist(err) {
		return fmt.Errorf("link %s: %w", pin, err)
	}
	for _, other := range pinsOf(label, program) {
		if other != pin && len(processesOf(other)) == 0 {
			_ = os.Remove(other) // the next start tries again
		}
	}
	return nil
}

// pinsOf returns the links that the machine with a label has made beside a binary.
func pinsOf(label, program string) (pins []string) {
	dir := filepath.Join(filepath.Dir(program), pinsDir)
	files, _ := os.ReadDir(dir)
	for _, f := range files {
		if strings.HasPrefix(f.Name(), label+".") {
			pins = append(pins, filepath.Join(dir, f.Name()))
		}
	}
	return pins
}

// leaveHome removes this machine's record and links from a shared home, when its last node is gone.
func leaveHome(program string) error {
	home := nodelock.FindHome()
	if home.Label == "" {
		return nil
	}
	for _, pin := range pinsOf(home.Label, program) {
		if err := os.Remove(pin); err != nil {
			return err
		}
	}
	_ = os.Remove(filepath.Join(filepath.Dir(program), pinsDir)) // other machines may have links there
	return home.Unregister()
}
