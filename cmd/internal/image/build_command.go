package image

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/docker/cli/opts"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

// BuildCommand is `build` and `image build`.
func BuildCommand(p *command.Program) *cli.Command {
	b := compose.Build{Secrets: map[string][]byte{}}
	var args, labels, secrets []string
	var quiet bool
	var stack string
	return &cli.Command{
		Name: "build", Usage: "Build an image on the node, from a Dockerfile", ArgsUsage: "CONTEXT",
		Description: "CONTEXT is the directory that COPY reads from. It is sent to the node, except for the files in " +
			".dockerignore.\nBase images are pulled with the logins that `login` has saved.",
		Flags: []cli.Flag{
			flags.List(opts.NewListOptsRef(&b.ExtraHosts, opts.ValidateExtraHost), "add-host",
				"Entry for /etc/hosts: NAME:ADDRESS, or NAME:host-gateway to reach the node's machine"),
			flags.List(opts.NewListOptsRef(&args, opts.ValidateEnv), "build-arg",
				"Value of an ARG: NAME=VALUE, or NAME for the value in the environment"),
			flags.String(&b.Dockerfile, "file,f", "Dockerfile, - for standard input (default: CONTEXT/Dockerfile)"),
			flags.List(opts.NewListOptsRef(&labels, opts.ValidateLabel), "label", "Label of the image: KEY=VALUE"),
			flags.Var((*opts.MemBytes)(&b.Memory), "memory,m",
				"Memory limit of a RUN on the built-in engine (default: half of the machine's)"),
			flags.Bool(&b.NoCache, "no-cache", "Do not use the build cache"),
			flags.String(&b.Platform, "platform", "Platform of the image (os/architecture)"),
			flags.Bool(&b.Pull, "pull", "Always check for newer base images"),
			flags.Bool(&quiet, "quiet,q", "Print only the image's ID"),
			flags.List(opts.NewListOptsRef(&secrets, nil), "secret",
				"Secret for RUN --mount=type=secret: id=ID,src=FILE or id=ID,env=VARIABLE"),
			flags.String(&stack, "stack", "Stack whose deployers may use the image (default: a deployer's only stack)"),
			flags.List(opts.NewListOptsRef(&b.Tags, nil), "tag,t", "Name of the image: NAME[:TAG]"),
			flags.String(&b.Target, "target", "Stage to build (default: the last)"),
		},
		Action: p.OnNodeExactly(1, func(c *cli.Context, node *client.Client) (err error) {
			b.Context = c.Args().First()
			b.Args = opts.ConvertKVStringsToMapWithNil(args)
			b.Labels = opts.ConvertKVStringsToMap(labels)
			for _, flag := range secrets {
				if err := readSecret(flag, b.Secrets); err != nil {
					return command.UsageError(c.Command.HelpName, "--secret: %w", err)
				}
			}
			if err := findDockerfile(p, &b); err != nil {
				return err
			}
			engine, err := node.Info(c.Context)
			if err != nil {
				return err
			}
			scope := DeployerScope(c.Context, node)
			if scope != nil {
				engine = DeployersEngine(engine)
			}
			if stack, err = stackOfBuild(stack, scope); err != nil {
				return err
			}
			if stack != "" {
				own, err := InStack(&b, stack)
				if err != nil {
					return err
				}
				b = *own
			}
			build, err := NewBuild(&b, engine)
			if err != nil {
				return err
			}
			id, err := build.Run(c.Context, p, node, quiet)
			if err == nil && quiet {
				fmt.Fprintln(p.Out, id)
			} else if err == nil {
				fmt.Fprintln(p.Out, "Built", cmp.Or(strings.Join(b.Tags, ", "), id))
			}
			return err
		}),
	}
}

// findDockerfile gives --file and CONTEXT docker's meanings: a path starts from the working directory, and "-" is a
// Dockerfile on standard input.
func findDockerfile(p *command.Program, b *compose.Build) (err error) {
	switch {
	case b.Context == "":
		return errors.New("CONTEXT is empty: write . for the working directory")
	case b.Context == "-" && b.Dockerfile != "":
		return errors.New("with - as the context, standard input is the Dockerfile: remove --file")
	case b.Context == "-":
		b.Context = ""
	case b.Dockerfile != "-":
		if b.Dockerfile != "" && !isRemote(b.Context) {
			b.Dockerfile, err = filepath.Abs(b.Dockerfile)
		}
		return err
	}
	text, err := readAtMost(p.In, "the Dockerfile on standard input", maxDockerfile)
	switch {
	case bytes.IndexByte(text, 0) >= 0:
		return errors.New("standard input is not a Dockerfile in UTF-8: for an archive, unpack it and name the " +
			"directory")
	case err == nil && len(text) == 0:
		return errors.New("there is no Dockerfile on standard input")
	}
	b.Dockerfile, b.Inline = "", string(text)
	return err
}

// readSecret adds the secret of a --secret flag. Errors have nothing of the flag but its ID and source, because a user
// may have written the value into it.
func readSecret(flag string, secrets map[string][]byte) (err error) {
	const forms = "write id=ID,src=FILE or id=ID,env=VARIABLE"
	f := map[string]string{}
	for field := range strings.SplitSeq(flag, ",") {
		key, value, _ := strings.Cut(field, "=")
		key = strings.ToLower(key)
		switch key {
		case "source":
			f["src"] = value
		case "id", "src", "env", "type":
			f[key] = value
		default:
			return errors.New(forms)
		}
	}
	id, kind := f["id"], f["type"]
	isKnownKind := kind == "" || kind == "env" || kind == "file"
	if id == "" || !isKnownKind {
		return errors.New(forms)
	}
	// Without a source, the ID names a variable if there is one, and otherwise a file.
	_, set := os.LookupEnv(id)
	idNamesVariable := kind == "" && f["src"] == "" && set
	if kind == "env" || f["env"] != "" || idNamesVariable {
		name := cmp.Or(f["env"], f["src"], id)
		value, set := os.LookupEnv(name)
		if !set {
			return fmt.Errorf("%s: variable %s is not set", id, name)
		}
		secrets[id], err = readAtMost(strings.NewReader(value), id, maxBuildSecret)
		return err
	}
	secrets[id], err = readFile(cmp.Or(f["src"], id), maxBuildSecret)
	return err
}

func readFile(path string, most int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readAtMost(f, path, most)
}

func readAtMost(r io.Reader, name string, most int) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, int64(most)+1))
	if len(data) > most {
		err = fmt.Errorf("%s has more than %d KiB", name, most>>10)
	}
	return data, err
}
