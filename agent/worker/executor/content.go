package executor

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/system"
	"github.com/moby/sys/user"

	"github.com/meshswarm/meshswarm/state"
)

// Secrets and configs are files in a volume of the task's sandbox that exists in memory only. The engine mounts it
// while the sandbox runs, and the node writes the files through the engine's archive API. The task's container has each
// of them bind-mounted, read-only, at its path. So they need neither privileges of the node nor a directory on the
// host, and disappear with the sandbox.

const (
	// contentMount is the path of the volume in the sandbox.
	contentMount = "/run/content"
	// maxExpansion bounds a template's result, in bytes.
	maxExpansion = 1 << 20
)

// Content fetches the data of a secret or config that a task was granted. An error that matches fs.ErrNotExist is
// final.
type Content func(
	ctx context.Context, taskID string, kind state.Kind, id string,
) (data []byte, form state.ContentForm, err error)

// contentFile is one secret or config of a task.
type contentFile struct {
	kind      state.Kind
	id, name  string
	target    string // as the service names it
	path      string // in the container
	uid, gid  int
	mode      int64
	data      []byte
	form      state.ContentForm
	isArchive bool // see state.ArchiveMode
	isSeed    bool // see state.SeedMode; the task does not get such a file
}

func (f *contentFile) String() string { return string(f.kind) + " " + f.name }

// contentFiles lists the secrets and configs of a container, without their data.
func contentFiles(s *swarm.ContainerSpec) ([]*contentFile, error) {
	var out []*contentFile
	add := func(f *contentFile, at *swarm.SecretReferenceFileTarget, err error) error {
		if err == nil {
			f.target, f.mode = at.Name, int64(at.Mode.Perm())
			f.uid, f.gid, err = owner(at.UID, at.GID)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", f, err)
		}
		out = append(out, f)
		return nil
	}
	for _, r := range s.Secrets {
		p, err := state.SecretPath(r)
		f := &contentFile{kind: state.KindSecret, id: r.SecretID, name: r.SecretName, path: p,
			isArchive: state.IsArchive(r), isSeed: state.IsSeed(r)}
		if err := add(f, r.File, err); err != nil {
			return nil, err
		}
	}
	for _, r := range s.Configs {
		p, err := state.ConfigPath(r)
		at := (*swarm.SecretReferenceFileTarget)(r.File)
		f := &contentFile{kind: state.KindConfig, id: r.ConfigID, name: r.ConfigName, path: p}
		if err := add(f, at, err); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func owner(uid, gid string) (int, int, error) {
	var ids [2]int
	for i, s := range []string{uid, gid} {
		if s == "" {
			continue
		}
		n, err := strconv.ParseUint(s, 10, 32)
		if err != nil {
			return 0, 0, fmt.Errorf("owner %q is not a number", s)
		}
		ids[i] = int(n)
	}
	return ids[0], ids[1], nil
}

// contentVolume is the sandbox's volume for a task's files. A ramfs is never written to swap. With SELinux the engine
// must label the files, which only a tmpfs supports.
func (sb *taskSandbox) contentVolume(info system.Info) mount.Mount {
	kind := "ramfs"
	if selinux(info) {
		kind = "tmpfs"
	}
	return mount.Mount{Type: mount.TypeVolume, Target: contentMount, VolumeOptions: &mount.VolumeOptions{
		NoCopy: true,
		Labels: sb.owner.taskLabels(sb.id),
		DriverConfig: &mount.Driver{Name: "local", Options: map[string]string{
			"type": kind, "device": kind, "o": "mode=0700,nosuid,nodev",
		}},
	}}
}

// largeVolume is the sandbox's volume for large archives, which is on disk.
func (sb *taskSandbox) largeVolume(info system.Info) mount.Mount {
	m := sb.contentVolume(info)
	m.Target = largeMount
	m.VolumeOptions.DriverConfig.Options = nil
	return m
}

// writeContent writes the task's secrets and configs to the sandbox's volume, and returns the mounts for the container.
func (c *controller) writeContent(ctx context.Context, spec *swarm.ContainerSpec) ([]mount.Mount, error) {
	files, err := contentFiles(spec)
	if err != nil || len(files) == 0 {
		return nil, err
	}
	if err := c.content.fetch(ctx, c.id, files...); err != nil {
		return nil, err
	}
	p, err := c.placeholders(ctx)
	if err != nil {
		return nil, err
	}
	if err := expandTemplates(p, spec, files); err != nil {
		return nil, err
	}
	if err := checkSecretVariables(spec, files); err != nil {
		return nil, err
	}
	sb, err := c.sandbox.inspect(ctx)
	if err != nil {
		return nil, err
	}
	if sb == nil || !sb.State.Running {
		return nil, c.sandbox.check(ctx, sb)
	}
	files = slices.DeleteFunc(files, func(f *contentFile) bool { return f.isSeed })
	volumes := c.volumes.withImage(c.image)
	u := &unpacker{api: c.engine.api, content: c.content, sandbox: sb, targets: mountTargets(files, spec.Mounts),
		serviceUser: sync.OnceValues(func() (*user.ExecUser, error) { return volumes.serviceUser(ctx) })}
	mounts, files, err := u.unpackAllLarge(ctx, files)
	if err != nil || len(files) == 0 {
		return mounts, err
	}
	for n, f := range files {
		m, err := u.bind(contentMount, n, f)
		if err != nil {
			return nil, err
		}
		mounts = append(mounts, m)
	}
	return mounts, u.upload(ctx, files)
}

// expandTemplates expands the templates. A reference to another file gives that file's original text, as in Swarm.
func expandTemplates(p state.Placeholders, spec *swarm.ContainerSpec, files []*contentFile) error {
	raw := make(map[*contentFile]string, len(files))
	for _, f := range files {
		raw[f] = string(f.data)
	}
	other := func(kind state.Kind) func(string) (string, error) {
		return func(target string) (string, error) {
			i := slices.IndexFunc(files, func(f *contentFile) bool { return f.kind == kind && f.target == target })
			if i < 0 {
				return "", fmt.Errorf("%s target %s not found", kind, target)
			}
			return raw[files[i]], nil
		}
	}
	context := state.Files{
		Secret: other(state.KindSecret),
		Config: other(state.KindConfig),
		Env: func(name string) string {
			for _, e := range spec.Env {
				if k, v, _ := strings.Cut(e, "="); strings.EqualFold(k, name) {
					return v
				}
			}
			return ""
		},
	}
	for _, f := range files {
		if f.form != state.TemplateContent {
			continue
		}
		text, err := p.ExpandContent(raw[f], context, maxExpansion)
		if err != nil {
			return fmt.Errorf("%s: expand its template: %w", f, err)
		}
		f.data = []byte(text)
	}
	return nil
}

// upload sends the files to the sandbox's in-memory volume in one tar archive. Each is named by its index in files.
func (u *unpacker) upload(ctx context.Context, files []*contentFile) error {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for n, f := range files {
		if err := u.pack(w, f, strconv.Itoa(n)); err != nil {
			return fmt.Errorf("pack %s: %w", f, err)
		}
	}
	if err := w.Close(); err != nil {
		return fmt.Errorf("pack secrets and configs: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := u.api.CopyToContainer(ctx, u.sandbox.ID, contentMount, &archive, container.CopyToContainerOptions{})
	return wrap("hand secrets and configs to the engine", err)
}

// pack writes a file, or the entries of an archive, under a name.
func (u *unpacker) pack(w *tar.Writer, f *contentFile, name string) error {
	if f.isArchive {
		return u.writeSmall(w, f, name)
	}
	h := &tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: f.mode, Size: int64(len(f.data)), Uid: f.uid, Gid: f.gid,
		ModTime: time.Now()}
	return writeEntry(w, h, bytes.NewReader(f.data))
}
