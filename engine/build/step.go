package build

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/engine/build/dockerfile"
	"github.com/meshswarm/meshswarm/engine/build/layer"
	"github.com/meshswarm/meshswarm/engine/imagestore"
)

// keyVersion is a part of all keys. It changes when the same step would give other files.
const keyVersion = 1

// maxContents bounds Builder.contents.
const maxContents = 1000

func keyOf(parts ...any) string {
	data, _ := json.Marshal(append(parts, keyVersion)) // plain data
	return digest.FromBytes(data).Encoded()
}

// check returns why a step cannot work, as far as that is known before the first one runs.
func (j *job) check(step dockerfile.Step) error {
	if r := step.Run; r != nil {
		for _, m := range r.Mounts {
			if _, given := j.secrets[m.CacheID]; m.Required && !given {
				return fmt.Errorf("the secret %s is required: pass it with --secret id=%[1]s,src=FILE", m.CacheID)
			}
		}
		return j.cfg.Runner.Check()
	}
	c := step.Copy
	if c == nil {
		return nil
	}
	for _, source := range c.Sources {
		isURL, err := layer.CheckURL(source, c.Checksum)
		switch {
		case err != nil:
			return err
		case isURL && !c.Add:
			return errors.New("COPY cannot read a URL: use ADD")
		case isURL && j.limits.NoNetwork:
			return errors.New("ADD cannot read a URL in a build without a network")
		}
	}
	return layer.CheckMode(c.Chmod)
}

// step returns the image after a step that may change files: from the cache, or a new one.
func (j *job) step(
	ctx context.Context, parent imagestore.Image, s dockerfile.Step, title string,
) (imagestore.Image, error) {
	in := &inputs{job: j, copies: map[*dockerfile.Copy]layer.Copy{}}
	defer in.close()
	what, err := in.describe(ctx, s)
	if err = cmp.Or(context.Cause(ctx), err); err != nil {
		return parent, err
	}
	key := j.stepKey(parent, what)
	// Two stages that begin alike share their steps even without the cache, or the next build would give another image.
	if image, found := j.cfg.Images.Cached(key); found && (!j.noCache || j.made[key]) {
		j.out.print(title + " (cached)")
		return image, nil
	}
	j.out.print(title)
	j.made[key] = true
	if s.Run != nil && parent.ID == "" { // a container needs an image
		if parent, err = j.cfg.Images.Extend(ctx, imagestore.Step{}); err != nil {
			return parent, err
		}
	}
	next := imagestore.Step{Key: key, Parent: parent.ID, Layer: func(w io.Writer) error {
		defer in.close() // before the store builds on the parent
		if s.Run != nil {
			return in.run(ctx, parent.ID, s.Run, w)
		}
		return in.copy(ctx, parent.ID, s.Copy, w)
	}}
	next.Config.Created = new(time.Now().UTC())
	return j.cfg.Images.Extend(ctx, next)
}

// inputs are the files that one step has opened.
type inputs struct {
	*job
	copies map[*dockerfile.Copy]layer.Copy
	done   []func()
}

func (in *inputs) close() {
	for _, done := range in.done {
		done()
	}
	in.done = nil
}

// textOf returns a Copy as text for a cache key, without From and Unpack. It uses Go's syntax, because JSON would lose
// the bytes that are not UTF-8.
func textOf(c dockerfile.Copy) string {
	c.From, c.Unpack = dockerfile.Files{}, nil
	return fmt.Sprintf("%#v", c)
}

// describe returns all that the layer of a step depends on, beside the layers below it.
func (in *inputs) describe(ctx context.Context, s dockerfile.Step) ([]any, error) {
	if s.Copy != nil {
		content, err := in.content(ctx, s.Copy)
		return []any{textOf(*s.Copy), s.Copy.Unpack, content}, err
	}
	r := *s.Run
	r.Proxies, r.Mounts = nil, nil
	limits := in.limits
	limits.Memory = 0 // it only decides whether a step succeeds
	what := []any{fmt.Sprintf("%#v", r), limits}
	for _, m := range s.Run.Mounts {
		content, err := in.content(ctx, m.Content)
		if err != nil {
			return nil, err
		}
		what = append(what, m.Mount, content)
	}
	return what, nil
}

// content returns a digest of the sources of a copy, which may be nil.
func (in *inputs) content(ctx context.Context, c *dockerfile.Copy) (digest.Digest, error) {
	if c == nil || c.Checksum != "" || len(c.Sources) == 0 { // the instruction alone determines the result
		return "", nil
	}
	known := ""
	if c.From.Stage != nil {
		known = keyOf(in.built[c.From.Stage].image.Layers, textOf(*c))
		if d, ok := in.contents[known]; ok {
			return d, nil
		}
	}
	opened, err := in.open(ctx, c)
	if err != nil {
		return "", err
	}
	d, err := opened.Digest(ctx)
	if errors.Is(err, fs.ErrNotExist) && c.From.Stage == nil {
		return "", fmt.Errorf("%w (it is not in the context, or .dockerignore excludes it)", err)
	}
	if err == nil && known != "" {
		if len(in.contents) >= maxContents {
			clear(in.contents)
		}
		in.contents[known] = d
	}
	return d, err
}

// files opens a context, or the image of a stage.
func (in *inputs) files(ctx context.Context, from dockerfile.Files) (fs.FS, error) {
	if from.Stage == nil {
		return in.contexts[from.Context], nil
	}
	return in.image(ctx, in.built[from.Stage].image.ID)
}

func (in *inputs) image(ctx context.Context, id digest.Digest) (fs.FS, error) {
	files, done, err := in.cfg.Images.Files(ctx, id)
	if err == nil {
		in.done = append(in.done, done)
	}
	return files, err
}

// open opens the sources of a copy, once. It downloads those that are URLs.
func (in *inputs) open(ctx context.Context, c *dockerfile.Copy) (layer.Copy, error) {
	opened, ok := in.copies[c]
	if ok {
		return opened, nil
	}
	opened = layer.Copy{
		Dest: c.Dest, Chown: c.Chown, Chmod: c.Chmod, Link: c.Link, Parents: c.Parents, Exclude: c.Exclude,
	}
	files, err := in.files(ctx, c.From)
	if err != nil {
		return opened, err
	}
	for _, name := range c.Sources {
		source := layer.Source{FS: files, Path: name, Literal: c.Literal, Extract: c.Add}
		if isURL, _ := layer.CheckURL(name, c.Checksum); isURL && c.Add {
			var done func()
			if source, done, err = in.download(ctx, name, c.Checksum); err != nil {
				return opened, err
			}
			in.done = append(in.done, done)
		}
		if c.Unpack != nil {
			source.Extract = *c.Unpack
		}
		opened.Sources = append(opened.Sources, source)
	}
	for _, h := range c.Heredocs {
		opened.Sources = append(opened.Sources, layer.Inline(h.Path, h.Data))
	}
	in.copies[c] = opened
	return opened, nil
}

// download gets a URL for ADD.
func (in *inputs) download(ctx context.Context, url, checksum string) (_ layer.Source, done func(), _ error) {
	return layer.Download(ctx, url, checksum, in.cfg.Dir, in.newRoute())
}

// copy writes the layer of a COPY, ADD or WORKDIR.
func (in *inputs) copy(ctx context.Context, parent digest.Digest, c *dockerfile.Copy, w io.Writer) error {
	opened, err := in.open(ctx, c)
	if err != nil {
		return err
	}
	onto, err := in.image(ctx, parent)
	if err != nil {
		return err
	}
	return opened.Write(ctx, w, onto)
}

// run writes the layer of a RUN.
func (in *inputs) run(ctx context.Context, parent digest.Digest, r *dockerfile.Run, w io.Writer) (err error) {
	log := newCommandLog(in.secrets, in.out.print)
	run := Run{
		Image: parent, Args: r.Args, Env: r.Environment(), User: r.User, Dir: r.Dir, Limits: in.limits,
		Cache: in.cache, Filter: in.newFilter(), Output: log,
	}
	defer func() {
		if refusal := run.Filter.BuildRefusal(); refusal != nil && err != nil {
			err = fmt.Errorf("%w\n%w", err, refusal)
		}
	}()
	run.NoNetwork = run.NoNetwork || r.NoNetwork
	if r.Script != "" {
		run.Mounts = []Mount{{Type: Secret, Target: r.Args[0], ReadOnly: true, Data: []byte(r.Script), Mode: 0o755}}
	}
	for _, m := range r.Mounts {
		mount := Mount{
			Type: MountType(m.Type), Target: m.Target, ReadOnly: m.ReadOnly, ID: m.CacheID, Size: m.SizeLimit,
			UID: int(*m.UID), GID: int(*m.GID), Mode: uint32(*m.Mode),
		}
		if m.Content != nil {
			mount.Source = m.Source
			if mount.Files, err = in.files(ctx, m.Content.From); err != nil {
				return err
			}
		}
		if mount.Type == Cache { // a cache that starts with different files is a different cache
			content, err := in.content(ctx, m.Content)
			if err != nil {
				return err
			}
			mount.ID += content.String()
		}
		if mount.Type == Secret {
			var given bool
			if mount.Data, given = in.secrets[m.CacheID]; !given {
				in.out.print("Note: the secret " + m.CacheID + " was not passed, and is not mounted")
				continue
			}
			mount.Env = *cmp.Or(m.Env, new(string))
		}
		run.Mounts = append(run.Mounts, mount)
	}
	return log.end(in.cfg.Runner.Run(ctx, run, w))
}
