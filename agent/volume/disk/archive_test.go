package disk

import (
	"archive/tar"
	"crypto/rand"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strconv"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
)

// export returns the response to an export of "data", and the files in it.
func (n *testNode) export() (*http.Response, map[string]string) {
	w := httptest.NewRecorder()
	check(n.t, n.ServeArchive(n.t.Context(), w, httptest.NewRequest(http.MethodPost, "/?volume=data&pause=1m", nil)))

	response, files := w.Result(), map[string]string{}
	for archive := tar.NewReader(response.Body); ; {
		h, err := archive.Next()
		if err == io.EOF {
			return response, files
		}
		check(n.t, err)

		content, err := io.ReadAll(archive)
		check(n.t, err)
		files[path.Base(h.Name)] = string(content)
	}
}

func TestExportIsOfOneInstant(t *testing.T) {
	t.Parallel()
	content := make([]byte, 4<<20)
	rand.Read(content)
	n := newTestNode(t).with(content)
	n.run(counter, false)
	n.awaitCounting()

	response, files := n.export()
	result, warning := response.Trailer.Get(api.ResultTrailer), response.Header.Get(api.WarningHeader)
	if result != api.ResultOK || warning != "" {
		t.Fatalf("the export has the result %q and the warning %q, want %q and none", result, warning, api.ResultOK)
	}

	a, z := strings.Count(files["a"], "\n"), strings.Count(files["z"], "\n")
	if z == 0 || (a != z && a != z+1) {
		t.Errorf("the counts are %d and %d, want those of one instant", a, z)
	}
	if !strings.HasPrefix(files["file"], string(content)) {
		t.Error("the large file differs")
	}

	size := strconv.Itoa(len(files["a"]) + len(files["z"]) + len(files["file"]))
	if got := response.Header.Get(api.SizeHeader); got != size {
		t.Errorf("the announced size is %s, want %s", got, size)
	}
}

func TestExportLeavesRoomOnDisk(t *testing.T) {
	defer func(was func(string) int64) { room = was }(room)
	room = func(string) int64 { return 0 }
	content := make([]byte, spaceStride+1)
	rand.Read(content)
	n := newTestNode(t).with(content)
	n.run("while :; do sleep 1; done", false)

	response, _ := n.export()
	if warning := response.Header.Get(api.WarningHeader); !strings.Contains(warning, "no room") {
		t.Errorf("the export has the warning %q, want one about the disk", warning)
	}
}
