package verify

import (
	"archive/tar"
	"bytes"
	"io"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// A configuration file that is mounted without :ro is a subpath of a volume, whose seed is a directory.
func TestSeedsFollowSubpaths(t *testing.T) {
	var seed bytes.Buffer
	w := tar.NewWriter(&seed)
	for _, h := range []*tar.Header{
		{Typeflag: tar.TypeDir, Name: "."}, {Typeflag: tar.TypeReg, Name: "pg.conf", Size: 4},
		{Typeflag: tar.TypeDir, Name: "pg"}, {Typeflag: tar.TypeReg, Name: "pg/hba", Size: 4},
		{Typeflag: tar.TypeSymlink, Name: "link", Linkname: "/etc"},
	} {
		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
		_, _ = w.Write([]byte("text")[:h.Size]) // Close reports a short entry
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	for subpath, want := range map[string][]string{
		"":        {".=", "pg.conf=text", "pg=", "pg/hba=text", "link="},
		"pg.conf": {".=text"},
		"pg":      {".=", "hba=text"},
		"link":    {"omitted /conf"},
		"absent":  {"omitted /conf"},
	} {
		d := Database{Contents: map[string]Content{"seed": {Data: seed.Bytes()}}, subpaths: map[string]string{}}
		d.Task.Spec.ContainerSpec = &swarm.ContainerSpec{
			Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "conf", Target: "/conf",
				VolumeOptions: &mount.VolumeOptions{Subpath: subpath,
					Labels: map[string]string{state.LabelProjectPath: "conf", state.LabelSeeded: "true"}}}},
			Secrets: []*swarm.SecretReference{
				{SecretID: "seed", File: &swarm.SecretReferenceFileTarget{Name: "/conf", Mode: state.SeedMode}},
			},
		}
		d.setMounts()
		d.cutSeeds()
		var got []string
		for _, target := range d.Omitted {
			got = append(got, "omitted "+target)
		}
		for _, r := range d.spec().Secrets {
			archive := bytes.NewReader(d.Contents[r.SecretID].Data)
			if err := projectfiles.Walk(archive, archive.Size(), func(h *tar.Header, content io.Reader) error {
				text, err := io.ReadAll(content)
				got = append(got, h.Name+"="+string(text))
				return err
			}); err != nil {
				t.Errorf("subpath %q: %v", subpath, err)
			}
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("subpath %q:\n%s", subpath, diff)
		}
	}
}
