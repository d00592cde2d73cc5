package apiserver

import (
	"archive/tar"
	"context"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// namesAsFiles stands in for a node. A secret has the names of its files, or says that their image is gone.
func namesAsFiles(_ context.Context, secret []byte, wanted func(string) bool, w io.Writer) error {
	if string(secret) == "gone" {
		return fs.ErrNotExist
	}
	archive := tar.NewWriter(w)
	for name := range strings.FieldsSeq(string(secret)) {
		if wanted != nil && !wanted(name) {
			continue
		}
		if err := archive.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name}); err != nil {
			return err
		}
	}
	return archive.Close()
}

func TestProjectFiles(t *testing.T) {
	member := memberWith(Member{ProjectFiles: namesAsFiles})
	_, c := start(t, Config{Node: managerNode(newFakeCluster(t)), Member: member})
	for name, content := range map[string]string{"files": "a b\xff c", "lost": "gone", "password": "hunter2"} {
		spec := secretSpec(name, content)
		if name != "password" {
			spec.Labels = map[string]string{state.LabelProjectPath: "./" + name}
		}
		if _, err := c.SecretCreate(t.Context(), spec); err != nil {
			t.Fatal(err)
		}
	}
	own := api.New(c)
	files, err := own.ProjectFiles(t.Context(), "files")
	if err != nil || !slices.Equal(files.Names(), []string{"a", "b\xff", "c"}) {
		t.Errorf("the list has %q (%v)", files.Names(), err)
	}
	archive, err := own.ReadProjectFiles(t.Context(), "files", []string{"b\xff"})
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	if files, err = projectfiles.Read(archive); err != nil || !slices.Equal(files.Names(), []string{"b\xff"}) {
		t.Errorf("the archive has %q (%v)", files.Names(), err)
	}
	for name, want := range map[string]int{"lost": http.StatusNotFound, "password": http.StatusBadRequest} {
		_, listErr := own.ProjectFiles(t.Context(), name)
		_, readErr := own.ReadProjectFiles(t.Context(), name, []string{"hunter2"})
		if api.StatusOf(listErr) != want || api.StatusOf(readErr) != want {
			t.Errorf("%s: %v; %v", name, listErr, readErr)
		}
	}
}
