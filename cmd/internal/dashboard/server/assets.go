package server

import (
	"bytes"
	"compress/gzip"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
)

// page stays in the program's file until loadAssets reads it, so it costs a node no memory.
//
//go:embed page
var page embed.FS

// assets are the page's files by their paths in requests.
type assets map[string]asset

type asset struct {
	contentType string
	plain       []byte
	gzipped     func() []byte
}

func loadAssets() (assets, error) {
	// The machine's own table of types may lack some, or have others.
	types := map[string]string{".html": "text/html", ".js": "text/javascript", ".css": "text/css",
		".svg": "image/svg+xml"}
	all := assets{}
	err := fs.WalkDir(page, "page", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		plain, err := page.ReadFile(name)
		at := strings.TrimSuffix(strings.TrimPrefix(name, "page"), "index.html")
		all[at] = asset{types[path.Ext(name)] + "; charset=utf-8", plain,
			sync.OnceValue(func() []byte { return gzipped(plain) })}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the page: %w", err)
	}
	return all, nil
}

func gzipped(plain []byte) []byte {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write(plain) // a buffer accepts everything
	_ = w.Close()
	return packed.Bytes()
}

func (a assets) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	file, ok := a[r.URL.Path]
	if !ok {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", file.contentType)
	body := file.plain
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		body = file.gzipped()
	}
	_ = newSender(w).write(body)
}
