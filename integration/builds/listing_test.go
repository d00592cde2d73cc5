package builds

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"maps"
	"path"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

// image is what `docker save` has of an image.
type image struct {
	config []byte
	layers [][]byte
}

// entries returns the entries of a tar archive with their contents.
func entries(t testing.TB, r io.Reader) iter.Seq2[*tar.Header, []byte] {
	return func(yield func(*tar.Header, []byte) bool) {
		for archive := tar.NewReader(r); ; {
			h, err := archive.Next()
			if err == io.EOF {
				return
			}
			check(t, err)
			content := make([]byte, h.Size)
			_, err = io.ReadFull(archive, content)
			check(t, err)
			if !yield(h, content) {
				return
			}
		}
	}
}

func (b *builder) save(t testing.TB, tag string) image {
	t.Helper()
	r, err := b.engine.ImageSave(t.Context(), []string{tag})
	check(t, err)
	defer r.Close()
	files, links := map[string][]byte{}, map[string]string{}
	for h, content := range entries(t, r) {
		files[h.Name] = content
		if h.Typeflag == tar.TypeSymlink { // a layer that the image has twice
			links[h.Name] = path.Join(path.Dir(h.Name), h.Linkname)
		}
	}
	for name, target := range links {
		files[name] = files[target]
	}
	var manifest [1]struct {
		Config string
		Layers []string
	}
	check(t, json.Unmarshal(files["manifest.json"], &manifest))
	i := image{config: files[manifest[0].Config]}
	for _, name := range manifest[0].Layers {
		layer := files[name]
		if unzip, err := gzip.NewReader(bytes.NewReader(layer)); err == nil {
			layer, err = io.ReadAll(unzip)
			check(t, err)
		}
		i.layers = append(i.layers, layer)
	}
	return i
}

// facts are what is compared of an image: the fields of its configuration by name, and its files by path.
type facts map[string]string

func (i image) facts(t testing.TB) facts {
	t.Helper()
	var c struct {
		OS, Architecture, Author string
		Config                   map[string]json.RawMessage
		History                  []struct {
			Empty bool `json:"empty_layer"`
		}
	}
	check(t, json.Unmarshal(i.config, &c))
	f := facts{"Platform": c.OS + "/" + c.Architecture}
	if c.Author != "" {
		f["Author"] = c.Author
	}
	for name, raw := range c.Config {
		var value any
		check(t, json.Unmarshal(raw, &value))
		var text strings.Builder
		e := json.NewEncoder(&text)
		e.SetEscapeHTML(false)
		check(t, e.Encode(value))
		if s := strings.TrimSpace(text.String()); !slices.Contains([]string{"null", "false", `""`, "[]", "{}"}, s) {
			f[name] = s
		}
	}
	// These differ among versions of BuildKit, and mean nothing on Linux.
	delete(f, "ArgsEscaped")
	if f["WorkingDir"] == `"/"` {
		delete(f, "WorkingDir")
	}
	layers := 0
	for _, h := range c.History {
		if !h.Empty {
			layers++
		}
	}
	if layers != len(i.layers) {
		t.Errorf("the history has %d layers, and the image %d", layers, len(i.layers))
	}
	first := map[*string]string{}
	files := i.files(t)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if other, seen := first[files[name]]; seen {
			f[name] = "hard link of " + other
		} else {
			f[name], first[files[name]] = *files[name], name
		}
	}
	return f
}

// files applies the layers as the OCI's specification says, and describes each file. Hard links share a description.
func (i image) files(t testing.TB) map[string]*string {
	t.Helper()
	files := map[string]*string{}
	removeIn := func(dir string) {
		prefix := strings.TrimSuffix(dir, "/") + "/"
		maps.DeleteFunc(files, func(name string, _ *string) bool { return strings.HasPrefix(name, prefix) })
	}
	for _, layer := range i.layers {
		added := map[string]*string{}
		for h, content := range entries(t, bytes.NewReader(layer)) {
			name := path.Join("/", h.Name)
			switch gone, whiteout := strings.CutPrefix(path.Base(name), ".wh."); {
			case name == "/":
			case gone == ".wh..opq":
				removeIn(path.Dir(name))
			case whiteout:
				delete(files, path.Join(path.Dir(name), gone))
				removeIn(path.Join(path.Dir(name), gone))
			case h.Typeflag == tar.TypeLink:
				added[name] = added[path.Join("/", h.Linkname)]
				if added[name] == nil {
					t.Fatalf("%s is a hard link of %s, which its layer does not have before it", name, h.Linkname)
				}
			default:
				if files[name] != nil && h.Typeflag != tar.TypeDir {
					removeIn(name)
				}
				added[name] = new(describe(h, content))
			}
		}
		maps.Copy(files, added)
	}
	return files
}

// contextTime is the time of all files in a context. Older ones come from archives and the server.
var contextTime = time.Date(2001, 2, 3, 4, 5, 6, 0, time.UTC)

func describe(h *tar.Header, content []byte) string {
	s := fmt.Sprintf("%04o %d:%d", h.Mode&0o7777, h.Uid, h.Gid)
	switch h.Typeflag {
	case tar.TypeDir:
		s += " directory"
	case tar.TypeSymlink:
		s = fmt.Sprintf("%d:%d -> %s", h.Uid, h.Gid, h.Linkname)
	case tar.TypeFifo:
		s += " fifo"
	case tar.TypeReg:
		if h.ModTime.Unix() > 0 && !h.ModTime.After(contextTime) {
			s += h.ModTime.UTC().Format(" " + time.DateOnly)
		}
		if len(content) <= 400 && utf8.Valid(content) {
			s += fmt.Sprintf(" %q", content)
		} else {
			s += fmt.Sprintf(" %d bytes %.8x", len(content), sha256.Sum256(content))
		}
	default:
		s += fmt.Sprintf(" type %c %d,%d", h.Typeflag, h.Devmajor, h.Devminor)
	}
	for _, key := range slices.Sorted(maps.Keys(h.PAXRecords)) {
		if name, ok := strings.CutPrefix(key, "SCHILY.xattr."); ok {
			s += fmt.Sprintf(" %s=%q", name, h.PAXRecords[key])
		}
	}
	return s
}

// since lists how an image differs from its base.
func (f facts) since(base facts) string {
	var lines []string
	for name, value := range f {
		if base[name] != value {
			lines = append(lines, name+" "+value+"\n")
		}
	}
	for name := range base {
		_, kept := f[name]
		// Of a directory that is gone, only it is listed.
		if _, parentKept := f[path.Dir(name)]; !kept && (parentKept || len(path.Dir(name)) == 1) {
			lines = append(lines, name+" removed\n")
		}
	}
	slices.Sort(lines)
	text := strings.ReplaceAll(strings.Join(lines, ""), runtime.GOARCH, "GOARCH")
	return baseDigest.ReplaceAllString(text, `"DIGEST"`)
}

// baseDigest is the value of a label that the base images have.
var baseDigest = regexp.MustCompile(`"[0-9a-f]{64}"`)
