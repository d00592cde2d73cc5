package image

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"hash"
	"io"
	"maps"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	"github.com/distribution/reference"
	"github.com/docker/docker/client"
	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
	"github.com/moby/buildkit/frontend/dockerfile/shell"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state/imagename"
)

// sources is what a Dockerfile reads besides its context.
type sources struct {
	// images are the tags of the images that it starts from or copies from.
	images []string
	// open is set if there may be more: it downloads something, or could not be read.
	open bool
	// names are all images as they are written, also those with a digest. They are unknown if unreadable is set.
	names      []string
	unreadable bool
}

// readSources finds the sources of a Dockerfile. The engine reports any errors in it.
func readSources(dockerfile []byte, b *compose.Build) (found sources) {
	tree, err := parser.Parse(bytes.NewReader(dockerfile))
	if err != nil {
		return sources{open: true, unreadable: true}
	}
	stages, globals, err := instructions.Parse(tree.AST, nil)
	if err != nil {
		return sources{open: true, unreadable: true}
	}
	lexer, variables := shell.NewLex(tree.EscapeToken), []string{}
	expand := func(word string) string {
		result, err := lexer.ProcessWordWithMatches(word, shell.EnvsFromSlice(variables))
		found.open = found.open || err != nil || len(result.Unmatched) > 0
		return result.Result
	}
	for _, global := range globals {
		for _, arg := range global.Args {
			if given := b.Args[arg.Key]; given != nil {
				variables = append(variables, arg.Key+"="+*given)
			} else if arg.Value != nil {
				variables = append(variables, arg.Key+"="+expand(*arg.Value))
			}
		}
	}
	var earlier []string
	add := func(name string) {
		_, notAnIndex := strconv.Atoi(name)
		_, isContext := b.Contexts[name]
		if notAnIndex != nil && !isContext && name != "scratch" && !slices.Contains(earlier, strings.ToLower(name)) {
			found.addImage(name)
		}
	}
	for _, stage := range stages {
		add(expand(stage.BaseName))
		earlier = append(earlier, stage.Name)
		for _, command := range stage.Commands {
			switch c := command.(type) {
			case *instructions.CopyCommand:
				add(expand(c.From))
			case *instructions.AddCommand:
				found.open = found.open || slices.ContainsFunc(c.SourcePaths, mayBeRemote)
			case *instructions.RunCommand:
				for _, mount := range instructions.GetMounts(c) {
					add(expand(mount.From))
				}
			}
		}
	}
	for _, from := range slices.Sorted(maps.Values(b.Contexts)) {
		if name, isImage := strings.CutPrefix(from, compose.ImageContext); isImage {
			found.addImage(name)
		} else if isRemote(from) {
			found.open = true
		}
	}
	return found
}

func mayBeRemote(source string) bool { return isRemote(source) || strings.Contains(source, "$") }

// addImage adds a tag. A name with a digest means the same image everywhere.
func (s *sources) addImage(name string) {
	if name != "" {
		s.names = append(s.names, name)
	}

	named, err := reference.ParseNormalizedNamed(name)
	if _, pinned := named.(reference.Digested); err != nil || pinned {
		return
	}
	switch tag := reference.FamiliarString(reference.TagNameOnly(named)); {
	case slices.Contains(s.images, tag):
	case len(s.images) == api.MaxBuildNames:
		s.open = true
	default:
		s.images = append(s.images, tag)
	}
}

func (b *Build) sources() sources {
	if b.context == nil {
		return sources{open: true}
	}
	return readSources(b.context.text, b.spec)
}

// Describe returns the build as the build of a stack's deploy. It reads all files of the context.
func (b *Build) Describe(stack string) (api.Build, error) {
	described := api.Build{Stack: stack, Tags: buildTags(b.spec), Bases: b.sources().images}
	sum := b.newInputsHash()
	if sum == nil {
		return described, nil
	}

	for _, e := range b.context.entries {
		sum.addEntry(e)
		if e.info == nil || e.size() == 0 {
			continue
		}
		if err := copyFile(sum, e.path); err != nil {
			return described, unreadable(err)
		}
	}
	described.Inputs = sum.String()
	return described, nil
}

// SentInputs returns api.Build.Inputs for the bytes that Run has sent. They differ from those of Describe if a file was
// edited in between.
func (b *Build) SentInputs() string { return b.sent }

// inputsHash is a hash of a build's options and files. Like a builder's cache, it leaves out the files' times, the
// directory's path and the values of secrets. The content of a file is written to it after addEntry.
type inputsHash struct{ hash.Hash }

// newInputsHash returns the hash of the build's options, or nil if the result depends on more than the inputs.
func (b *Build) newInputsHash() *inputsHash {
	s := b.spec
	if b.sources().open || s.NoCache || s.Pull {
		return nil
	}

	sum := &inputsHash{sha256.New()}
	machine := platforms.Normalize(ocispec.Platform{OS: "linux", Architecture: b.architecture})
	sum.addValues(b.context.text, machine, s.Target, s.Network, s.Platform, s.Args, s.Labels, s.ExtraHosts)
	return sum
}

func (h *inputsHash) addEntry(e contextEntry) {
	isDockerfile := e.part == "dockerfile" || (e.info == nil && e.part == "") // each engine gets it in its own way
	if e.part == "secret" || isDockerfile {
		return
	}

	header := e.header(runtime.GOOS)
	header.ModTime = time.Time{}
	h.addValues(header, e.data)
}

func (h *inputsHash) addValues(values ...any) {
	_ = json.NewEncoder(h).Encode(values) // they are plain data, and a hash accepts every write
}

func (h *inputsHash) String() string { return fmt.Sprintf("sha256:%x", h.Sum(nil)) }

func copyFile(w io.Writer, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(w, f)
	return err
}

// provideBases has the node get the base images that were built, loaded or shared on other managers.
func (b *Build) provideBases(ctx context.Context, node *client.Client) error {
	request := api.Build{Bases: b.sources().images}
	if len(request.Bases) == 0 {
		return nil
	}
	if tags := buildTags(b.spec); len(tags) > 0 {
		request.Stack = imagename.StackOf(tags[0])
	}
	return provide(ctx, node, request)
}

// provideTag has the node get the image that a tag means in the swarm. name may also be an ID, or have a digest.
func provideTag(ctx context.Context, node *client.Client, name string) error {
	parsed, err := reference.ParseAnyReference(name)
	if _, isExact := parsed.(reference.Digested); err != nil || isExact {
		return nil
	}
	return provide(ctx, node, api.Build{Stack: imagename.StackOf(name), Bases: []string{name}})
}

// provide is api.Client.ProvideBases for any node.
func provide(ctx context.Context, node *client.Client, request api.Build) error {
	err := api.New(node).ProvideBases(ctx, request)
	if errdefs.IsNotFound(err) || errdefs.IsPermissionDenied(err) {
		return nil // a plain engine, or a user who may not ask
	}
	return err
}
