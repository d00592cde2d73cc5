// Package image has the commands for images and for logins to registries, and the client's side of builds, which
// `deploy` uses too: build.go checks and sends a build, build_context.go lists and packs its files,
// build_git.go clones contexts from Git, build_session.go gives Docker its secrets and logins, and build_progress.go
// prints the answer.
package image

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"
	"github.com/docker/docker/pkg/jsonmessage"
	"github.com/docker/go-units"
	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/moby/term"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// Command is `image`.
func Command(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "image", Usage: "Manage the images of a node's container engine",
		Description: "Nodes copy the images that their tasks need from each other, so an image only has to exist on " +
			"one node.",
		Subcommands: []*cli.Command{
			BuildCommand(p), importCommand(p), inspectCommand(p), listCommand(p), loadCommand(p), pruneCommand(p),
			pullCommand(p), pushCommand(p), removeCommand(p), saveCommand(p), shareCommand(p), tagCommand(p),
		},
	}
}

// showProgress prints the engine's messages about an image, and returns the error among them.
func showProgress(p *command.Program, body io.ReadCloser, quiet bool) error {
	defer body.Close()
	out := output.Allowing(p.Out, output.ProgressCodes)
	var fd uintptr
	var terminal bool
	if f := output.File(p.Out); f != nil {
		fd, terminal = f.Fd(), term.IsTerminal(f.Fd())
	}
	if quiet {
		out, terminal = io.Discard, false
	}
	return jsonmessage.DisplayJSONMessagesStream(body, out, fd, terminal, nil)
}

func listCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	var all, digests bool
	return &cli.Command{
		Name: "ls", Aliases: []string{"list"}, Usage: "Show the node's images",
		Flags: append(list.Flags("Print only the IDs"), list.TruncFlag(),
			flags.Bool(&all, "all,a", "Include the intermediate images of builds"),
			flags.Bool(&digests, "digests", "Add a column with the digests")),
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			images, err := node.ImageList(c.Context, image.ListOptions{All: all, Filters: list.Filter.Value()})
			if err != nil {
				return err
			}
			format := cmp.Or(list.Format, formatter.TableFormatKey)
			return formatter.ImageWrite(formatter.ImageContext{
				Output: p.Out, Format: formatter.NewImageFormat(format, list.Quiet, digests), Trunc: !list.NoTrunc,
				Digest: digests,
			}, imageRows(images))
		}),
	}
}

// imageRows converts images to the type that docker/cli's formatter takes, with the fields that it shows.
func imageRows(images []image.Summary) []mobyimage.Summary {
	rows := make([]mobyimage.Summary, len(images))
	for i, m := range images {
		rows[i] = mobyimage.Summary{
			ID: m.ID, RepoTags: m.RepoTags, RepoDigests: m.RepoDigests, Created: m.Created,
			Size: m.Size, SharedSize: m.SharedSize, Containers: m.Containers,
		}
	}
	return rows
}

func inspectCommand(p *command.Program) *cli.Command {
	var format string
	return &cli.Command{
		Name: "inspect", Usage: "Show the details of images", ArgsUsage: "IMAGE [IMAGE...]",
		Flags: []cli.Flag{flags.String(&format, "format,f", command.InspectUsage)},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			return p.Inspect(c.Args().Slice(), format, false, func(name string) (any, []byte, error) {
				i, err := node.ImageInspect(c.Context, name)
				if err != nil {
					return nil, nil, err
				}
				raw, err := json.Marshal(i)
				return i, raw, err
			})
		}),
	}
}

func pullCommand(p *command.Program) *cli.Command {
	var quiet, verify bool
	var platform string
	return &cli.Command{
		Name: "pull", Usage: "Pull an image to the node", ArgsUsage: "NAME[:TAG|@DIGEST]",
		Description: "It uses the logins that `docker login` has saved.",
		Flags: []cli.Flag{
			flags.String(&platform, "platform", "Platform of the image (os/architecture)"),
			flags.Bool(&quiet, "quiet,q", "Print no progress"),
			flags.Bool(&verify, "verify", "Read all layers that the node has of it, and replace damaged ones"),
		},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			if err := command.ExactArgs(c, 1); err != nil {
				return err
			}
			if verify {
				if err := askToVerify(c.Context, node); err != nil {
					return err
				}
			}
			name := c.Args().First()
			auth, err := RegistryAuth(name)
			if err != nil {
				return err
			}
			body, err := node.ImagePull(c.Context, name, image.PullOptions{RegistryAuth: auth, Platform: platform})
			if err != nil {
				return err
			}
			return showProgress(p, body, quiet)
		}),
	}
}

// askToVerify makes the pulls of a client check the node's copy of an image, which only the built-in engine can do.
func askToVerify(ctx context.Context, node *client.Client) error {
	engine, err := node.Info(ctx)
	if err != nil {
		return err
	}
	if engine.ID != builtinID {
		return errors.New("--verify needs the built-in engine: on this node, remove the image and pull it again")
	}
	return client.WithHTTPHeaders(map[string]string{"Meshswarm-Verify": "true"})(node)
}

func pushCommand(p *command.Program) *cli.Command {
	var quiet bool
	return &cli.Command{
		Name: "push", Usage: "Send an image from the node to its registry", ArgsUsage: "NAME[:TAG]",
		Description: "It uses the logins that `login` or `docker login` has saved.",
		Flags:       []cli.Flag{flags.Bool(&quiet, "quiet,q", "Print no progress")},
		Action: p.OnNodeExactly(1, func(c *cli.Context, node *client.Client) error {
			auth, err := RegistryAuth(c.Args().First())
			if err != nil {
				return err
			}
			body, err := node.ImagePush(c.Context, c.Args().First(), image.PushOptions{RegistryAuth: auth})
			if err != nil {
				return err
			}
			return showProgress(p, body, quiet)
		}),
	}
}

// openArchive opens the archive at a path; the standard input without a path, or with "-".
func openArchive(p *command.Program, path string) (io.ReadCloser, error) {
	if path != "" && path != "-" {
		return os.Open(path)
	}
	if f := output.File(p.In); f != nil && term.IsTerminal(f.Fd()) {
		return nil, errors.New("the standard input is a terminal: name the archive's file, or redirect it")
	}
	return io.NopCloser(p.In), nil
}

func loadCommand(p *command.Program) *cli.Command {
	var input string
	var quiet bool
	return &cli.Command{
		Name: "load", Usage: "Load images from an archive that `image save` or `docker save` has written",
		Flags: []cli.Flag{
			flags.String(&input, "input,i", "Read from this file, instead of the standard input"),
			flags.Bool(&quiet, "quiet,q", "Print no progress"),
		},
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			archive, err := openArchive(p, input)
			if err != nil {
				return err
			}
			defer archive.Close()
			answer, err := node.ImageLoad(c.Context, archive, client.ImageLoadWithQuiet(quiet))
			if err != nil {
				return suggestImport(err)
			}
			if answer.JSON {
				return suggestImport(showProgress(p, answer.Body, quiet))
			}
			defer answer.Body.Close()
			_, err = io.Copy(p.Out, answer.Body)
			return err
		}),
	}
}

// suggestImport adds a hint to the error about an archive that is no saved image.
func suggestImport(err error) error {
	if err != nil && isNoSavedImage(err) {
		return fmt.Errorf("%w\nIf the archive is a root file system, use `meshswarm image import`", err)
	}
	return err
}

// isNoSavedImage reports whether an engine has refused to load an archive because it is no saved image. The Engine API
// carries only a text for that: the first two are the built-in engine's, the last one is Docker's.
func isNoSavedImage(err error) bool {
	for _, text := range []string{"the archive has no image", "the archive has a link", "/json: no such file"} {
		if strings.Contains(err.Error(), text) {
			return true
		}
	}
	return false
}

func saveCommand(p *command.Program) *cli.Command {
	var path string
	return &cli.Command{
		Name: "save", Usage: "Write images to an archive", ArgsUsage: "IMAGE [IMAGE...]",
		Flags: []cli.Flag{flags.String(&path, "output,o", "Write to this file, instead of the standard output")},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			if f := output.File(p.Out); path == "" && f != nil && term.IsTerminal(f.Fd()) {
				return errors.New("the standard output is a terminal: name a file with --output, or redirect it")
			}
			body, err := node.ImageSave(c.Context, c.Args().Slice())
			if err != nil {
				return err
			}
			defer body.Close()
			if path != "" {
				f, err := os.Create(path)
				if err != nil {
					return err
				}
				_, err = io.Copy(f, body)
				err = errors.Join(explainBrokenSave(c, node, err), f.Close())
				if info, unknown := os.Lstat(path); err != nil && unknown == nil && info.Mode().IsRegular() {
					err = errors.Join(err, os.Remove(path)) // nobody should take it for a backup
				}
				return err
			}
			_, err = io.Copy(output.Unfiltered(p.Out), body)
			return explainBrokenSave(c, node, err)
		}),
	}
}

// explainBrokenSave asks the node why it has broken off an archive. An archive has no place for an error, but the
// built-in engine refuses the next request for an image that it has found damaged.
func explainBrokenSave(c *cli.Context, node *client.Client, err error) error {
	if !errors.Is(err, io.ErrUnexpectedEOF) {
		return err
	}
	body, refusal := node.ImageSave(c.Context, c.Args().Slice())
	if refusal != nil {
		return fmt.Errorf("the archive is incomplete: %w", refusal)
	}
	body.Close()
	return fmt.Errorf("the archive is incomplete (%w): the node's log may say why", err)
}

func importCommand(p *command.Program) *cli.Command {
	var message string
	var changes []string
	return &cli.Command{
		Name: "import", Usage: "Create an image from a tar archive of its files", ArgsUsage: "FILE|- [NAME[:TAG]]",
		Flags: []cli.Flag{
			flags.List(opts.NewListOptsRef(&changes, nil), "change,c",
				"Dockerfile instruction to apply to the new image"),
			flags.String(&message, "message,m", "Comment in the new image's history"),
		},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			if err := command.MaxArgs(c, 2); err != nil {
				return err
			}
			archive, err := openArchive(p, c.Args().First())
			if err != nil {
				return err
			}
			defer archive.Close()
			body, err := node.ImageImport(c.Context, image.ImportSource{Source: archive, SourceName: "-"},
				c.Args().Get(1), image.ImportOptions{Changes: changes, Message: message})
			if err != nil {
				return err
			}
			return showProgress(p, body, false)
		}),
	}
}

func tagCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "tag", Usage: "Give an image another name", ArgsUsage: "IMAGE[:TAG] NAME[:TAG]",
		Action: p.OnNode(2, func(c *cli.Context, node *client.Client) error {
			if err := command.ExactArgs(c, 2); err != nil {
				return err
			}
			if err := provideTag(c.Context, node, c.Args().First()); err != nil {
				return err
			}
			return node.ImageTag(c.Context, c.Args().First(), c.Args().Get(1))
		}),
	}
}

func removeCommand(p *command.Program) *cli.Command {
	var force bool
	return &cli.Command{
		Name: "rm", Aliases: []string{"remove"}, Usage: "Delete images from the node", ArgsUsage: "IMAGE [IMAGE...]",
		Flags: []cli.Flag{flags.Bool(&force, "force,f", "Remove the image even if it has several tags, or a stopped "+
			"container uses it")},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			var failures []error
			for _, name := range c.Args().Slice() {
				gone, err := node.ImageRemove(c.Context, name, image.RemoveOptions{Force: force, PruneChildren: true})
				if client.IsErrConnectionFailed(err) {
					return err
				}
				failures = append(failures, err)
				printRemoved(p, gone)
			}
			return errors.Join(failures...)
		}),
	}
}

func printRemoved(p *command.Program, images []image.DeleteResponse) {
	for _, i := range images {
		if i.Deleted != "" {
			fmt.Fprintln(p.Out, "Deleted:", i.Deleted)
		} else {
			fmt.Fprintln(p.Out, "Untagged:", i.Untagged)
		}
	}
}

func pruneCommand(p *command.Program) *cli.Command {
	var all, force bool
	filter := flags.NewFilterOption()
	return &cli.Command{
		Name: "prune", Usage: "Delete the node's images that nothing needs",
		Description: "It keeps every image that a container, a service or a deploy in the history needs.\n" +
			"`meshswarm system prune` also deletes the build cache, and reaches all nodes.",
		Flags: []cli.Flag{
			flags.Bool(&all, "all,a", "Also delete unused images that have a tag"),
			flags.Var(&filter, "filter", `Delete only what matches ("until=<timestamp>")`),
			flags.Bool(&force, "force,f", "Do not ask"),
		},
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			what := "all dangling images."
			if all {
				what = "all images that no container, service or rollback needs."
			}
			if !force {
				if yes, err := p.Confirm("WARNING! This will remove " + what); !yes {
					return err
				}
			}
			f := filter.Value()
			f.Add("dangling", fmt.Sprint(!all))
			got, err := node.ImagesPrune(c.Context, f)
			if err != nil {
				return err
			}
			printRemoved(p, got.ImagesDeleted)
			fmt.Fprintln(p.Out, "Total reclaimed space:", units.HumanSize(float64(got.SpaceReclaimed)))
			return nil
		}),
	}
}
