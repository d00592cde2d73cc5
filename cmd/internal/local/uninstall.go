package local

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/node/binary"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// installedList is the file in which install.sh lists what it has installed. The path is relative to the parent of
// the binary's directory.
const installedList = "share/meshswarm.files"

// removal says how a node is uninstalled.
type removal struct {
	force, volumes bool
	// delisted is set if the swarm has already removed the node, or ends together with it.
	delisted bool
}

// UninstallCommand is `uninstall`.
func UninstallCommand(p *command.Program) *cli.Command {
	dataDir := command.DefaultDataDir()
	var how removal
	return &cli.Command{
		Name: "uninstall", Usage: "Remove this machine's node, its data and the binary",
		Description: "It lists what it will remove, and asks for confirmation. Volumes stay unless you add " +
			"--volumes. A binary that\ninstall.sh did not install also stays, and the output says how to remove it.",
		Flags: []cli.Flag{
			flags.String(&dataDir, "data-dir", "Data directory of the node"),
			flags.Bool(&how.force, "force,f", "Do not ask"),
			flags.Bool(&how.volumes, "volumes", "Also remove the volumes of the node's tasks, with their data"),
		},
		Action: func(c *cli.Context) error {
			if err := command.NoArgs(c); err != nil {
				return err
			}
			if strings.HasPrefix(p.Address(), "ssh://") {
				return fmt.Errorf("this command only acts on this machine: for another, run `meshswarm node rm %s`",
					command.SSHAccount(p.Address()))
			}
			dir, err := filepath.Abs(dataDir)
			if err != nil {
				return err
			}
			last, err := nodelock.LastOwner(dir)
			if err != nil && (c.IsSet("data-dir") || !errors.Is(err, fs.ErrNotExist)) {
				return fmt.Errorf("%s is not the data directory of a node of this account: %w", dir, err)
			}
			if err != nil {
				if err := otherDataDir(c.Context, p, "uninstall"); err != nil {
					return err
				}
			}
			if p.NamesNode() && p.Address() != "unix://"+last.Socket {
				return fmt.Errorf("the node at %s does not use %s: name its data directory with --data-dir",
					p.Address(), dir)
			}
			if err := checkOwnDir(dir, c.IsSet("data-dir")); err != nil {
				return err
			}
			return uninstall(c.Context, p, dir, last, how)
		},
	}
}

// uninstall removes the node of a data directory, if one has ever run there, and the binary.
func uninstall(ctx context.Context, p *command.Program, dir string, last nodelock.Owner, how removal) error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this binary: %w", err)
	}
	files, boot := installedFiles(self), bootStatus(ctx)
	var plan []string
	if strings.Contains(boot, "--data-dir") && !strings.Contains(unescapePercent.Replace(boot), "'"+dir+"'") {
		files, boot = nil, "" // both are another node's
	}
	other := otherNode(self, dir, last)
	machines := sharers(self)
	if other != "" || machines != "" {
		files = nil
	}
	if last.Socket != "" && !how.delisted {
		member := agent.ReadLastMembership(dir)
		if err := checkNotNeeded(ctx, dir, last, member); err != nil {
			return err
		}
		plan = nodePlan(dir, member, how.volumes)
	}
	if boot != "" {
		plan = append(plan, "the start at boot")
	}
	if len(files) > 0 {
		plan = append(plan, self+", with its manual pages and completions")
	}
	if len(plan) > 0 && !how.force {
		if yes, err := p.Confirm("This removes:\n  - " + strings.Join(plan, "\n  - ")); !yes {
			return err
		}
	}
	if boot != "" {
		if err := bootOff(ctx, starters()); err != nil {
			return err
		}
	}
	if last.Socket == "" {
		fmt.Fprintf(p.Out, "There is no node in %s. To remove a node in another directory, use --data-dir.\n", dir)
	} else if err := removeNode(ctx, p, dir, last, how); err != nil {
		return err
	}
	if other != "" {
		fmt.Fprintf(p.Out, "The binary stays for %s.\n", other)
		return nil
	}
	if err := leaveHome(self); err != nil {
		return fmt.Errorf("remove this machine's files from the shared home directory: %w", err)
	}
	printRootLeftovers(p)
	if machines != "" {
		fmt.Fprintf(p.Out, "The binary stays for %s. If one of them is gone, delete its file in %s.\n", machines,
			nodelock.FindHome().MachinesDir())
		return nil
	}
	return removeProgram(ctx, p, self, files)
}

var unescapePercent = strings.NewReplacer("%%", "%", `\%`, "%")

// otherDataDir returns an error that names the directory of the node that answers on this machine, if one does. It is
// for a command that has found no node in the default directory.
func otherDataDir(ctx context.Context, p *command.Program, command string) error {
	if !strings.HasPrefix(p.Address(), "unix://") {
		return nil
	}
	node, err := p.Client()
	if err != nil {
		return nil
	}
	defer node.Close()
	dir := dataDirOf(ctx, node)
	if dir == "" {
		return nil
	}
	return fmt.Errorf("the node that runs here uses another data directory: meshswarm %s --data-dir %s", command,
		output.ShellWord(dir))
}

// dataDirOf returns a node's data directory, or "" if the node does not say.
func dataDirOf(ctx context.Context, node *client.Client) string {
	ctx, cancel := context.WithTimeout(ctx, command.AskTimeout)
	defer cancel()
	machine, _ := api.New(node).Machine(ctx)
	return machine.DataDir
}

// nodePlan lists what the removal of a node deletes, for the confirmation.
func nodePlan(dir string, member agent.LastMembership, volumes bool) []string {
	plan := []string{"the node of " + dir + ", with its containers and its membership"}
	if member.Manager {
		plan = append(plan, "the swarm, with all services, secrets and configs, if this is its only manager")
	}
	if volumes {
		return append(plan, "its volumes, with their data")
	}
	plan[0] += ", but not its volumes (--volumes)"
	return plan
}

func removeNode(ctx context.Context, p *command.Program, dir string, last nodelock.Owner, how removal) error {
	if last.Runs(ctx) {
		node, err := command.DialHost("unix://" + last.Socket)
		if err != nil {
			return err
		}
		defer node.Close()
		if _, err := RequestDown(ctx, node, p.Err); err != nil {
			return err
		}
		if err := awaitExit(ctx, node); err != nil {
			return err
		}
	}
	lock, err := nodelock.Lock(ctx, dir, last.Socket)
	if err != nil {
		return err
	}
	defer lock.Close()
	member := agent.ReadLastMembership(dir)
	kept, err := agent.Uninstall(ctx, dir, how.volumes)
	if err != nil {
		return fmt.Errorf("remove the node: %s: fix that, and run the command again", err) // not a node's error
	}
	// Errors are ignored here: a directory that cannot be removed is not empty, so it is not only the node's.
	_ = os.Remove(filepath.Join(dir, logName))
	_ = os.Remove(filepath.Join(dir, logName+".1"))
	if left, _ := os.ReadDir(dir); len(left) == 1 { // otherwise the lock marks the directory for another run
		_ = os.Remove(filepath.Join(dir, "lock"))
	}
	lock.Close() // NFS keeps a removed file in its directory while it is open
	if !last.Answers(ctx) {
		_ = os.Remove(last.Socket)
	}
	for up := filepath.Dir(last.Socket); strings.Contains(up, "/meshswarm") && os.Remove(up) == nil; {
		up = filepath.Dir(up)
	}
	fmt.Fprintln(p.Out, "The node is removed.")
	if member.NodeID != "" && !member.Manager && !how.delisted {
		fmt.Fprintf(p.Out, "To take it off its swarm's list, run on a manager: meshswarm node rm --force %s\n",
			member.NodeID)
	}
	if len(kept) > 0 {
		fmt.Fprintf(p.Out, "These volumes stay:\n  %s\n", strings.Join(kept, "\n  "))
	}
	if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		fmt.Fprintf(p.Out, "%s stays, because it is not empty.\n", dir)
		if len(kept) > 0 && filepath.IsAbs(kept[0]) { // rm may fail: other user IDs may own the files
			fmt.Fprintf(p.Out, "To remove those volumes later, with any copy of the binary: meshswarm uninstall "+
				"--volumes --data-dir %s\n", output.ShellWord(dir))
		}
	}
	return nil
}

// installedFiles returns what install.sh has installed with a program, if this account may remove it.
func installedFiles(program string) (files []string) {
	prefix := filepath.Dir(filepath.Dir(program))
	list, err := os.ReadFile(filepath.Join(prefix, installedList))
	if err != nil || program != filepath.Join(prefix, "bin", "meshswarm") ||
		unix.Access(filepath.Dir(program), unix.W_OK) != nil {
		return nil
	}
	for _, name := range append(strings.Fields(string(list)), installedList) {
		if filepath.IsLocal(name) {
			files = append(files, filepath.Join(prefix, name))
		}
	}
	return files
}

func removeProgram(ctx context.Context, p *command.Program, self string, files []string) error {
	if _, err := os.Stat(filepath.Join(command.DefaultLabDir(), "lab.json")); err == nil {
		fmt.Fprintln(p.Out, "The binary stays, because there is a lab: run `meshswarm lab down`, then this again.")
		return nil
	}
	for _, f := range files {
		if err := os.Remove(f); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	switch manager := binary.PackageManager(ctx, self); {
	case len(files) > 0:
		fmt.Fprintf(p.Out, "%s is removed.\n", self)
	case manager != "":
		fmt.Fprintf(p.Out, "The binary belongs to a package: sudo %s remove meshswarm\n", manager)
	default:
		fmt.Fprintf(p.Out, "The binary stays. If no other node needs it, its owner removes it: rm %s\n",
			output.ShellWord(self))
	}
	return nil
}
