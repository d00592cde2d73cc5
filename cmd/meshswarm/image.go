package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"
	"github.com/docker/docker/pkg/jsonmessage"
	"github.com/docker/go-units"
	"github.com/moby/term"
	"github.com/urfave/cli/v2"
)

func (p *program) imageCommand() *cli.Command {
	return &cli.Command{
		Name: "image", Usage: "Manage the images of a node's container engine",
		Description: "Nodes copy the images that their tasks need from each other, so one node has to have an image.",
		Subcommands: []*cli.Command{p.imageImport(), p.imageInspect(), p.imageList(), p.imageLoad(), p.imagePrune(),
			p.imagePull(), p.imageRemove(), p.imageSave(), p.imageTag()},
	}
}

// showProgress prints the engine's messages about an image, and returns the error among them.
func (p *program) showProgress(body io.ReadCloser, quiet bool) error {
	defer body.Close()
	out, fd, terminal := allowing(p.out, progressCodes), uintptr(0), false
	if f := file(p.out); f != nil {
		fd, terminal = f.Fd(), term.IsTerminal(f.Fd())
	}
	if quiet {
		out, terminal = io.Discard, false
	}
	return jsonmessage.DisplayJSONMessagesStream(body, out, fd, terminal, nil)
}

func (p *program) imageList() *cli.Command {
	var list listFlags
	var all, digests bool
	return &cli.Command{
		Name: "ls", Aliases: []string{"list"}, Usage: "List images",
		Flags: append(list.flags("Only show image IDs"), list.truncFlag(),
			flagBool(&all, "all,a", "Show all images (default hides intermediate images)"),
			flagBool(&digests, "digests", "Show digests")),
		Action: p.onNode(0, func(c *cli.Context, node *client.Client) error {
			if err := noArgs(c); err != nil {
				return err
			}
			images, err := node.ImageList(c.Context, image.ListOptions{All: all, Filters: list.filter.Value()})
			if err != nil {
				return err
			}
			format := list.format
			if format == "" {
				format = formatter.TableFormatKey
			}
			return formatter.ImageWrite(formatter.ImageContext{
				Context: formatter.Context{
					Output: p.out, Format: formatter.NewImageFormat(format, list.quiet, digests), Trunc: !list.noTrunc,
				},
				Digest: digests,
			}, images)
		}),
	}
}

func (p *program) imageInspect() *cli.Command {
	var format string
	return &cli.Command{
		Name: "inspect", Usage: "Display detailed information on one or more images", ArgsUsage: "IMAGE [IMAGE...]",
		Flags: []cli.Flag{flagString(&format, "format,f", inspectUsage)},
		Action: p.onNode(1, func(c *cli.Context, node *client.Client) error {
			return p.inspect(c.Args().Slice(), format, func(name string) (any, []byte, error) {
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

func (p *program) imagePull() *cli.Command {
	var quiet bool
	var platform string
	return &cli.Command{
		Name: "pull", Usage: "Download an image from a registry", ArgsUsage: "NAME[:TAG|@DIGEST]",
		Description: "It uses the logins that `docker login` has saved.",
		Flags: []cli.Flag{
			flagString(&platform, "platform", "Platform of the image (os/architecture)"),
			flagBool(&quiet, "quiet,q", "Suppress verbose output"),
		},
		Action: p.onNode(1, func(c *cli.Context, node *client.Client) error {
			if err := exactArgs(c, 1); err != nil {
				return err
			}
			name := c.Args().First()
			auth, err := registryAuth(name)
			if err != nil {
				return err
			}
			body, err := node.ImagePull(c.Context, name, image.PullOptions{RegistryAuth: auth, Platform: platform})
			if err != nil {
				return err
			}
			return p.showProgress(body, quiet)
		}),
	}
}

// openArchive opens the archive at a path; the standard input without a path, or with "-".
func (p *program) openArchive(path string) (io.ReadCloser, error) {
	if path != "" && path != "-" {
		return os.Open(path)
	}
	if f := file(p.in); f != nil && term.IsTerminal(f.Fd()) {
		return nil, errors.New("the standard input is a terminal: name the archive's file, or redirect it")
	}
	return io.NopCloser(p.in), nil
}

func (p *program) imageLoad() *cli.Command {
	var input string
	var quiet bool
	return &cli.Command{
		Name: "load", Usage: "Load images from an archive that `image save` or `docker save` has written",
		Flags: []cli.Flag{
			flagString(&input, "input,i", "Read from this file, instead of the standard input"),
			flagBool(&quiet, "quiet,q", "Suppress the load output"),
		},
		Action: p.onNode(0, func(c *cli.Context, node *client.Client) error {
			if err := noArgs(c); err != nil {
				return err
			}
			archive, err := p.openArchive(input)
			if err != nil {
				return err
			}
			defer archive.Close()
			answer, err := node.ImageLoad(c.Context, archive, client.ImageLoadWithQuiet(quiet))
			if err != nil {
				return err
			}
			if answer.JSON {
				return p.showProgress(answer.Body, quiet)
			}
			defer answer.Body.Close()
			_, err = io.Copy(p.out, answer.Body)
			return err
		}),
	}
}

func (p *program) imageSave() *cli.Command {
	var output string
	return &cli.Command{
		Name: "save", Usage: "Save one or more images to an archive", ArgsUsage: "IMAGE [IMAGE...]",
		Flags: []cli.Flag{flagString(&output, "output,o", "Write to this file, instead of the standard output")},
		Action: p.onNode(1, func(c *cli.Context, node *client.Client) error {
			if f := file(p.out); output == "" && f != nil && term.IsTerminal(f.Fd()) {
				return errors.New("the standard output is a terminal: name a file with --output, or redirect it")
			}
			body, err := node.ImageSave(c.Context, c.Args().Slice())
			if err != nil {
				return err
			}
			defer body.Close()
			if output != "" {
				f, err := os.Create(output)
				if err != nil {
					return err
				}
				_, err = io.Copy(f, body)
				return errors.Join(err, f.Close())
			}
			_, err = io.Copy(unfiltered(p.out), body)
			return err
		}),
	}
}

func (p *program) imageImport() *cli.Command {
	var message string
	var changes []string
	return &cli.Command{
		Name: "import", Usage: "Make an image from an archive of its files", ArgsUsage: "FILE|- [NAME[:TAG]]",
		Flags: []cli.Flag{
			flagList(opts.NewListOptsRef(&changes, nil), "change,c", "Apply Dockerfile instruction to the created image"),
			flagString(&message, "message,m", "Set commit message for imported image"),
		},
		Action: p.onNode(1, func(c *cli.Context, node *client.Client) error {
			if err := maxArgs(c, 2); err != nil {
				return err
			}
			archive, err := p.openArchive(c.Args().First())
			if err != nil {
				return err
			}
			defer archive.Close()
			body, err := node.ImageImport(c.Context, image.ImportSource{Source: archive, SourceName: "-"},
				c.Args().Get(1), image.ImportOptions{Changes: changes, Message: message})
			if err != nil {
				return err
			}
			return p.showProgress(body, false)
		}),
	}
}

func (p *program) imageTag() *cli.Command {
	return &cli.Command{
		Name: "tag", Usage: "Give an image another name", ArgsUsage: "IMAGE[:TAG] NAME[:TAG]",
		Action: p.onNode(2, func(c *cli.Context, node *client.Client) error {
			if err := exactArgs(c, 2); err != nil {
				return err
			}
			return node.ImageTag(c.Context, c.Args().First(), c.Args().Get(1))
		}),
	}
}

func (p *program) imageRemove() *cli.Command {
	var force bool
	return &cli.Command{
		Name: "rm", Aliases: []string{"remove"}, Usage: "Remove one or more images", ArgsUsage: "IMAGE [IMAGE...]",
		Flags: []cli.Flag{flagBool(&force, "force,f", "Force removal of the image")},
		Action: p.onNode(1, func(c *cli.Context, node *client.Client) error {
			var failures []error
			for _, name := range c.Args().Slice() {
				gone, err := node.ImageRemove(c.Context, name, image.RemoveOptions{Force: force, PruneChildren: true})
				if client.IsErrConnectionFailed(err) {
					return err
				}
				failures = append(failures, err)
				p.printRemoved(gone)
			}
			return errors.Join(failures...)
		}),
	}
}

func (p *program) printRemoved(images []image.DeleteResponse) {
	for _, i := range images {
		if i.Deleted != "" {
			fmt.Fprintln(p.out, "Deleted:", i.Deleted)
		} else {
			fmt.Fprintln(p.out, "Untagged:", i.Untagged)
		}
	}
}

func (p *program) imagePrune() *cli.Command {
	var all, force bool
	filter := opts.NewFilterOpt()
	return &cli.Command{
		Name: "prune", Usage: "Remove unused images",
		Flags: []cli.Flag{
			flagBool(&all, "all,a", "Remove all unused images, not just dangling ones"),
			flagVar(&filter, "filter", `Provide filter values ("until=<timestamp>")`),
			flagBool(&force, "force,f", "Do not prompt for confirmation"),
		},
		Action: p.onNode(0, func(c *cli.Context, node *client.Client) error {
			if err := noArgs(c); err != nil {
				return err
			}
			what := "all dangling images."
			if all {
				what = "all images without at least one container associated to them."
			}
			if !force {
				if yes, err := p.confirm("WARNING! This will remove " + what); !yes {
					return err
				}
			}
			f := filter.Value().Clone()
			f.Add("dangling", fmt.Sprint(!all))
			got, err := node.ImagesPrune(c.Context, f)
			if err != nil {
				return err
			}
			p.printRemoved(got.ImagesDeleted)
			fmt.Fprintln(p.out, "Total reclaimed space:", units.HumanSize(float64(got.SpaceReclaimed)))
			return nil
		}),
	}
}
