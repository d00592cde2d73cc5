package service

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"
	"github.com/moby/go-archive"
	"github.com/sirupsen/logrus"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// CopyCommand is `meshswarm cp`.
func CopyCommand(p *command.Program) *cli.Command {
	var c copier
	return &cli.Command{
		Name: "cp", Usage: "Copy files to or from a task, on any node", ArgsUsage: "SOURCE DESTINATION",
		Description: "One of them is SERVICE[.SLOT]:PATH or TASK:PATH; without a slot it is the first task.\n" +
			"The other is a path on this machine, or - for a tar archive. The rules are those of `docker cp`.\n" +
			"If no task runs, as in a crash loop or a stopped stack, it copies to or from the service's volumes.",
		Flags: []cli.Flag{
			flags.Bool(&c.owners, "archive,a",
				"Give the copied files to the service's user, if it or its image sets one"),
			flags.Bool(&c.follow, "follow-link,L", "Follow SOURCE if it is a symbolic link"),
		},
		Action: p.OnNodeExactly(2, func(cc *cli.Context, node *client.Client) error {
			fromTask, from := splitTaskPath(cc.Args().Get(0))
			toTask, to := splitTaskPath(cc.Args().Get(1))
			if (fromTask == "") == (toTask == "") || from == "" || to == "" {
				return command.UsageError(cc.Command.HelpName,
					"name one path in a task and one on this machine, as in `meshswarm cp web:/etc/hosts .`")
			}
			c.p = p
			transfer := func(ctx context.Context) error { return c.download(ctx, from, to) }
			if toTask != "" {
				transfer = func(ctx context.Context) error { return c.upload(ctx, from, to) }
				c.writes = []string{path.Clean("/" + to), path.Join("/", to, filepath.Base(from))}
			}
			c.streams = (toTask != "" && from == "-") || (fromTask != "" && to == "-")
			return c.run(cc.Context, node, fromTask+toTask, transfer)
		}),
	}
}

// splitTaskPath splits NAME:PATH. A path of this machine, such as ./a:b or C:\a, has no name.
func splitTaskPath(arg string) (name, at string) {
	name, at, found := strings.Cut(arg, ":")
	hasDrive := filepath.VolumeName(arg) != ""
	beginsAsPath := strings.HasPrefix(name, ".") || strings.ContainsAny(name, `/\`)
	if !found || hasDrive || beginsAsPath {
		return "", arg
	}
	return name, at
}

// copier copies files between this machine and one task.
type copier struct {
	p              *command.Program
	engine         *client.Client
	task           string
	owners, follow bool
	// streams is set if the archive is the command's input or output, so that the copy cannot be repeated.
	streams bool
	// writes has the paths in the task that a single file may be copied to. It is nil for a copy from the task.
	writes []string
	// mounts is nil for a task that runs the service's program.
	mounts *idleMounts
}

// run calls transfer with the first running task of a name, or else with the volumes of its service.
func (c *copier) run(
	ctx context.Context, node *client.Client, name string, transfer func(context.Context) error,
) error {
	tasks, name, err := findTasks(ctx, c.p, node, name)
	if _, isIdle := errors.AsType[notRunningError](err); isIdle {
		return c.inVolumes(ctx, node, name, transfer)
	} else if err != nil {
		return err
	}
	first := tasks[0]
	if len(tasks) > 1 {
		fmt.Fprintf(c.p.Err, "note: of %d tasks, this is %s only\n", len(tasks), first.name)
	}
	if c.engine, err = TaskEngine(c.p, first.id); err != nil {
		return err
	}
	c.task = first.name
	if first.name == first.id { // the user has named this very task
		return transfer(ctx)
	}
	if crashesAgain(ctx, node, first.id) {
		return c.inVolumes(ctx, node, first.name, transfer)
	}
	err = transfer(ctx)
	if err != nil && !c.streams && (c.hasEnded(ctx) || c.replacesMount(ctx, node, first.id)) {
		return c.inVolumes(ctx, node, first.name, transfer)
	}
	return err
}

var errCopyRole = errors.New("copying files needs the admin role")

// What stat does with a symbolic link.
const (
	followLink = true
	keepLink   = false
)

// stat describes a path in the task. With follow, it describes what a symbolic link there points to.
func (c *copier) stat(ctx context.Context, at string, follow bool) (archive.CopyInfo, error) {
	st, err := c.engine.ContainerStatPath(ctx, taskContainer, at)
	if err == nil && follow && st.Mode&os.ModeSymlink != 0 {
		if !path.IsAbs(st.LinkTarget) {
			st.LinkTarget = path.Join(path.Dir(path.Clean(at)), st.LinkTarget)
		}
		return c.stat(ctx, st.LinkTarget, keepLink)
	}
	if errdefs.IsNotFound(err) {
		err = fmt.Errorf("%s has no %s: %w", c.task, at, os.ErrNotExist)
	} else if errdefs.IsPermissionDenied(err) { // the answer to HEAD has no message
		err = errCopyRole
	}
	return archive.CopyInfo{Path: at, Exists: err == nil, IsDir: st.Mode.IsDir()}, err
}

func (c *copier) download(ctx context.Context, from, to string) error {
	source, err := c.stat(ctx, from, c.follow)
	if err != nil {
		return err
	}
	if to == "-" && output.IsTerminal(c.p.Out) {
		return errors.New("cannot write a tar archive to a terminal: redirect the output, or name a path")
	}
	if c.mounts != nil {
		if err := c.noteImageFiles(ctx, source.Path); err != nil {
			return err
		}
	}
	files, _, err := c.engine.CopyFromContainer(ctx, taskContainer, source.Path)
	if err != nil {
		return err
	}
	defer files.Close()
	content, err := requireEntry(files)
	if err != nil {
		return fmt.Errorf("read %s: %w", from, err)
	}
	if to == "-" {
		_, err = io.Copy(output.Unfiltered(c.p.Out), content)
		return err
	}
	if source.Path != from { // the copy is named like the link
		source.RebaseName = path.Base(from)
		renamed := archive.RebaseArchiveEntries(content, path.Base(source.Path), source.RebaseName)
		defer renamed.Close()
		content = renamed
	}
	if err := archive.CopyTo(content, source, to); err != nil {
		return noteFragment(ctx, fmt.Errorf("write %s: %w", to, err), to)
	}
	return nil
}

// noteFragment adds to the error of a transfer that has broken off what that has left at its destination.
func noteFragment(ctx context.Context, err error, to string) error {
	brokeOff := ctx.Err() != nil || errors.Is(err, io.ErrUnexpectedEOF) || command.IsConnectionLost(err)
	if err == nil || !brokeOff {
		return err
	}
	return &command.IncompleteError{Err: err, Remaining: to + " may now be incomplete: run the command again"}
}

func (c *copier) upload(ctx context.Context, from, to string) error {
	target, err := c.stat(ctx, to, followLink)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	dir, content := target.Path, c.p.In
	if from == "-" && !target.IsDir {
		return fmt.Errorf("%s has no directory %s to unpack the archive in", c.task, to)
	} else if from == "-" && c.mounts != nil {
		checked, err := c.checkArchive(ctx, dir, content)
		if err != nil {
			return err
		}
		defer checked.Close()
		content = checked
	} else if from != "-" {
		source, err := c.localSource(from, runtime.GOOS)
		if err != nil {
			return err
		}
		if err := readable(source.Path); err != nil {
			return err
		}
		if c.mounts != nil {
			if target, err = c.lastingTarget(ctx, source, target); err != nil {
				return err
			}
		}
		logrus.SetOutput(io.Discard) // it would repeat the node's refusal for each file
		files, err := archive.TarResource(source)
		if err != nil {
			return err
		}
		defer files.Close()
		if content, err = requireEntry(files); err != nil {
			return fmt.Errorf("read %s: %w", from, err)
		}
		var renamed io.ReadCloser
		if dir, renamed, err = archive.PrepareArchiveCopy(content, source, target); err != nil {
			return fmt.Errorf("copy %s to %s: %w", from, to, err)
		}
		defer renamed.Close()
		content = renamed
	}
	err = c.engine.CopyToContainer(ctx, taskContainer, dir, fullReads{content},
		container.CopyToContainerOptions{CopyUIDGID: c.owners})
	if refused, is := errors.AsType[lostError](err); is {
		return refused
	}
	if errdefs.IsNotFound(err) {
		return fmt.Errorf("%s has no directory %s", c.task, dir)
	}
	return noteFragment(ctx, err, c.task+":"+to)
}

// fullReads fills each buffer. Otherwise each header and small file of an archive would travel by itself.
type fullReads struct{ from io.Reader }

func (f fullReads) Read(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		var more int
		more, err = f.from.Read(b[n:])
		n += more
	}
	return n, err
}

// localSource describes a path on this machine. On Windows, package archive puts \\?\ before a path, which works only
// if that is absolute. Elsewhere filepath.Abs would do harm: it resolves .. without regard to symbolic links.
func (c *copier) localSource(from, goos string) (archive.CopyInfo, error) {
	if goos == "windows" {
		absolute, err := filepath.Abs(from)
		if err != nil {
			return archive.CopyInfo{}, err
		}
		from = archive.PreserveTrailingDotOrSeparator(absolute, from)
	}
	return archive.CopyInfoSourcePath(from, c.follow)
}

// tarBlock is the size of a header in a tar archive. A block of zeros ends the archive.
const tarBlock = 512

var errEmptyArchive = errors.New("nothing to copy: it is a socket, or cannot be read")

// requireEntry passes a tar archive on, unless it is empty. That is how package archive fails, here and in the engines.
func requireEntry(files io.Reader) (io.Reader, error) {
	var first [tarBlock]byte
	if _, err := io.ReadFull(files, first[:]); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if first == [tarBlock]byte{} {
		return nil, errEmptyArchive
	}
	return io.MultiReader(bytes.NewReader(first[:]), files), nil
}

// readable returns the error for a file that cannot be read. Package archive would only log it, and leave the file out.
func readable(root string) error {
	return filepath.WalkDir(root, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		return f.Close()
	})
}
