package engine

import (
	"archive/tar"
	"bytes"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/go-archive"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/meshswarm/meshswarm/engine/build/layer"
	"github.com/meshswarm/meshswarm/engine/shim"
)

// A container gets /.dockerenv and /etc/mtab when it starts, among its own changes. So its image needs no conversion,
// and no layer has them. In the machine's kernel, the shim adds them.

// upperAnnotation names the archive with the changes that a container in gVisor starts with.
const upperAnnotation = "dev.gvisor.tar.rootfs.upper"

// addUpper makes a container in gVisor start with the files that `docker cp` has written, or else with its init files.
// The former include the latter, because the container in which they were written has started in the same way.
func addUpper(c *ctr, image fs.FS, o *specs.Spec) error {
	if exists(c.written()) {
		o.Annotations[upperAnnotation] = c.written()
		return nil
	}
	if c.build {
		return nil
	}

	content, err := initArchive(image, shim.MissingInitFiles(image, o.Mounts))
	if err != nil {
		return err
	}

	file := filepath.Join(c.dir, "init.tar")
	o.Annotations[upperAnnotation] = file
	return os.WriteFile(file, content, 0o600)
}

// initArchive returns an upper layer with some init files, in gVisor's form: names begin with "./", and all parents are
// listed.
func initArchive(image fs.FS, names []string) ([]byte, error) {
	headers := []*tar.Header{{Typeflag: tar.TypeDir, Name: "./", Mode: 0o755}}
	if slices.Contains(names, shim.DockerEnv) {
		headers = append(headers, &tar.Header{Typeflag: tar.TypeReg, Name: "./" + shim.DockerEnv, Mode: 0o755})
	}
	if slices.Contains(names, shim.Mtab) {
		etc, err := layer.Header(image, "/etc")
		if err != nil {
			return nil, err
		}
		etc.Name = "./etc/"
		link := &tar.Header{Typeflag: tar.TypeSymlink, Name: "./" + shim.Mtab, Linkname: shim.MtabTarget, Mode: 0o777}
		headers = append(headers, etc, link)
	}

	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, h := range headers {
		if err := w.WriteHeader(h); err != nil {
			return nil, err
		}
	}

	err := w.Close()
	return out.Bytes(), err
}

// isInitFile reports whether an entry of a container's upper layer is an init file as the engine has created it.
func isInitFile(h *tar.Header) bool {
	switch path.Join("/", h.Name) {
	case "/" + shim.DockerEnv:
		return h.Typeflag == tar.TypeReg && h.Size == 0
	case "/" + shim.Mtab:
		return h.Typeflag == tar.TypeSymlink && h.Linkname == shim.MtabTarget
	}
	return false
}

// withoutBareEtc removes /etc from a list of changes if it has none inside. It is in the upper layer for /etc/mtab.
func withoutBareEtc(all []archive.Change) []archive.Change {
	if slices.ContainsFunc(all, func(c archive.Change) bool { return strings.HasPrefix(c.Path, "/etc/") }) {
		return all
	}
	return slices.DeleteFunc(all, func(c archive.Change) bool {
		return c.Path == "/etc" && c.Kind == archive.ChangeModify
	})
}
