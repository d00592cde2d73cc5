package project

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/docker/docker/pkg/jsonmessage"
	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/agent/api/delta"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/upload"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/imagename"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// maxImageName is the room that a secret reserves for the name of the image with its files, in bytes.
const maxImageName = 200

// addSecret adds a secret with the files of a path to the stack.
func (a *adapter) addSecret(name, path string, data []byte) {
	labels := map[string]string{compose.LabelStack: a.Name, state.LabelProjectPath: path}
	spec := swarm.SecretSpec{Name: name, Labels: labels, Data: data}
	a.Secrets = append(a.Secrets, compose.Secret{Key: path, Spec: spec})
}

// pack adds the secret for a tree. For a large tree, it also adds the upload that completes the secret.
func (a *adapter) pack(name, path string, t *tree) error {
	if t.size < state.MaxArchive && len(t.entries) <= state.MaxArchiveEntries {
		var archive bytes.Buffer
		if err := writeArchive(&archive, t.entries, entry.copyTo); err != nil {
			return err
		}
		if archive.Len() < state.MaxArchive {
			a.addSecret(name, path, archive.Bytes())
			return nil
		}
	}
	u := Upload{Path: path, secret: name}
	u.large = projectfiles.Large{Directory: t.entries[0].Typeflag == tar.TypeDir, Secret: map[string][]byte{}}
	for _, e := range t.entries {
		if e.isSecret {
			var content bytes.Buffer
			if err := e.copyTo(&content); err != nil {
				return err
			}
			u.large.Secret[e.Name] = content.Bytes()
			e = entry{Header: e.Header}
			e.Size = 0
		}
		u.entries = append(u.entries, e)
	}
	data, err := json.Marshal(u.large)
	if err != nil {
		return err
	}
	if len(data)+maxImageName >= state.MaxArchive || len(u.large.Secret) > state.MaxArchiveEntries {
		return fmt.Errorf("its %d env files and private keys do not fit into one secret, which has room for %d with "+
			"about 700 KiB", len(u.large.Secret), state.MaxArchiveEntries)
	}
	a.addSecret(name, path, data)
	a.Uploads = append(a.Uploads, u)
	return nil
}

// writeArchive writes entries as a tar archive. content writes each file's data.
func writeArchive(w io.Writer, entries []entry, content func(entry, io.Writer) error) error {
	archive := tar.NewWriter(w)
	for _, e := range entries {
		if err := archive.WriteHeader(&e.Header); err != nil {
			return fmt.Errorf("%s: %w", e.Name, err)
		}
		if e.Size == 0 {
			continue
		}
		if err := content(e, archive); err != nil {
			return err
		}
	}
	return archive.Close()
}

// copyTo writes the content that a file had when its tree was read.
func (e entry) copyTo(w io.Writer) error {
	if e.isCarried {
		_, err := w.Write(e.content)
		return err
	}
	f, err := os.Open(e.file)
	if err != nil {
		return err
	}
	defer f.Close()
	hash := sha256.New()
	if _, err := io.Copy(io.MultiWriter(w, hash), io.LimitReader(f, e.Size)); err != nil {
		return err
	}
	if fmt.Sprintf("%x", hash.Sum(nil)) != e.hash {
		return fmt.Errorf("%s has changed while the command was running: stop what writes to it, and deploy again",
			e.file)
	}
	return nil
}

// Upload is the image with the files of a path that are too large for a secret.
type Upload struct {
	Path string
	// InStack is set for a deployer, whose image must have a name in the stack (imagename.In).
	InStack bool

	secret  string
	large   projectfiles.Large
	entries []entry
}

// Send loads the image into the manager's engine, unless it is there already, and names it in the stack's secret.
func (u Upload) Send(ctx context.Context, p *command.Program, node *client.Client, stack *compose.Stack) error {
	return u.resolve(ctx, node, stack, func(image projectfiles.Image) (string, error) {
		fmt.Fprintf(p.Out, "Sending %s (%s)\n", u.Path, units.HumanSize(float64(image.Size)))
		if err := load(ctx, node, delta.Key{Stack: stack.Name, Name: "path " + u.Path}, image); err != nil {
			return "", err
		}

		loaded, err := node.ImageInspect(ctx, image.Name)
		return loaded.ID, err
	})
}

// Preview is Send for a dry run: it prints what would be uploaded, and uploads nothing.
func (u Upload) Preview(ctx context.Context, p *command.Program, node *client.Client, stack *compose.Stack) error {
	return u.resolve(ctx, node, stack, func(image projectfiles.Image) (string, error) {
		fmt.Fprintf(p.Out, "%-6s  %-7s  %s: %s, as an image\n", "upload", "path", u.Path,
			units.HumanSize(float64(image.Size)))
		return "", nil
	})
}

// resolve names the image in the stack's secret. If the engine lacks the image, it first calls missing, which returns
// the image's ID.
func (u Upload) resolve(
	ctx context.Context, node *client.Client, stack *compose.Stack, missing func(projectfiles.Image) (string, error),
) error {
	cluster, err := node.SwarmInspect(ctx)
	if err != nil {
		return err
	}
	image, err := u.image(cluster.ID)
	if err != nil {
		return err
	}
	if image.Name, err = u.chooseName(ctx, node, stack.Name, image.Name); err != nil {
		return err
	}
	found, err := node.ImageInspect(ctx, image.Name)
	if errdefs.IsNotFound(err) {
		found.ID, err = missing(image)
	}
	if err != nil {
		return err
	}
	u.large.Image = image.Name
	if found.ID != "" { // a dry run has not sent the image
		u.large.Image += "@" + found.ID
	}
	data, err := json.Marshal(u.large)
	for i, s := range stack.Secrets {
		if s.Spec.Name == u.secret {
			stack.Secrets[i].Spec.Data = data
			s.Spec.Labels[projectfiles.LabelImage] = u.large.Image
		}
	}
	return err
}

// chooseName returns the usual name of an image, or its name in the stack. If the stack already uses the same files
// under the other name, it keeps that name: a new name would be a new secret, which replaces the tasks.
func (u Upload) chooseName(ctx context.Context, node *client.Client, stack, usual string) (string, error) {
	own, err := imagename.In(stack, usual)
	if err != nil {
		return "", err
	}
	name, other := usual, own
	if u.InStack {
		name, other = own, usual
	}
	ofStack := filters.NewArgs(filters.Arg("label", compose.LabelStack+"="+stack))
	secrets, err := node.SecretList(ctx, swarm.SecretListOptions{Filters: ofStack})
	if err != nil {
		return "", err
	}
	for _, s := range secrets {
		if !strings.HasPrefix(s.Spec.Labels[projectfiles.LabelImage], other+"@") {
			continue
		}
		if _, err := node.ImageInspect(ctx, other); err == nil {
			return other, nil
		}
	}
	return name, nil
}

// image describes the image without reading any file again.
func (u Upload) image(swarmID string) (projectfiles.Image, error) {
	hashed := sha256.New()
	fmt.Fprintln(hashed, swarmID)
	var size upload.Counter
	for _, e := range u.entries {
		// The format is fixed, including its last word: another name for the same files would replace their tasks.
		fmt.Fprintf(hashed, "%q %c %o %q %s false\n", e.Name, e.Typeflag, e.Mode, e.Linkname, e.hash)
		if len(e.PAXRecords) > 0 {
			fmt.Fprintf(hashed, "%q\n", e.PAXRecords)
		}
	}
	err := writeArchive(&size, u.entries, func(e entry, w io.Writer) error {
		_, err := io.CopyN(w, anyBytes{}, e.Size)
		return err
	})
	return projectfiles.Image{
		Name:    fmt.Sprintf("%s:%.16x", projectfiles.Repository, hashed.Sum(nil)),
		SwarmID: swarmID,
		Size:    int64(size),
		Write:   func(w io.Writer) error { return writeArchive(w, u.entries, entry.copyTo) },
	}, err
}

// anyBytes is an endless reader for when only the number of bytes matters.
type anyBytes struct{}

func (anyBytes) Read(p []byte) (int, error) { return len(p), nil }

// load has the node's engine load an image. One that does not go as a delta is compressed with gzip. Some versions
// of Podman refuse that, so after a refusal the image is sent again uncompressed.
func load(ctx context.Context, node *client.Client, key delta.Key, image projectfiles.Image) error {
	request := func(body io.Reader) error {
		answer, err := node.ImageLoad(ctx, body, client.ImageLoadWithQuiet(true))
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		return jsonmessage.DisplayJSONMessagesStream(answer.Body, io.Discard, 0, false, nil)
	}

	plan := upload.NewPlan(ctx, node, key, image.Size)
	if !plan.IsDelta && !upload.IsLocal(node) {
		compressed := delta.Archive{Write: func(w io.Writer) error { return saveCompressed(w, image) }}
		if refused, unwritten := plan.Send(compressed, request); refused == nil || unwritten != nil {
			return unwritten
		}
	}

	refused, unwritten := plan.Send(delta.Archive{Write: image.Save}, request)
	return cmp.Or(unwritten, refused)
}

func saveCompressed(w io.Writer, image projectfiles.Image) error {
	compressed, err := gzip.NewWriterLevel(w, gzip.BestSpeed)
	if err != nil {
		return err
	}
	if err := image.Save(compressed); err != nil {
		return err
	}
	return compressed.Close()
}
