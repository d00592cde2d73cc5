package site

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/gzip"

	"github.com/meshswarm/meshswarm/internal/budget"
)

// minCompressed is the length in bytes below which compression saves no packet.
const minCompressed = 1024

var gzipWriters = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

// compressibleTypes are in addition to text/*, *+json and *+xml.
var compressibleTypes = []string{
	"application/javascript", "application/json", "application/wasm", "application/x-javascript",
	"application/x-ndjson", "application/xml", "application/yaml", "font/otf", "font/ttf", "image/x-icon",
}

// compressor is the http.ResponseWriter below an exchange whose site has the option compress. Unlike gzhttp, it decides
// by the header alone, so it never holds back the beginning of a stream.
type compressor struct {
	http.ResponseWriter
	in     *http.Request
	budget *budget.Account
	gzip   *gzip.Writer // nil unless the response is compressed
}

func (e *exchange) proxyCompressed() {
	c := &compressor{ResponseWriter: e.ResponseWriter, in: e.in, budget: e.server.cfg.Budget}
	e.ResponseWriter = c
	defer func() {
		e.ResponseWriter = c.ResponseWriter
		if c.gzip != nil {
			c.gzip.Reset(nil)
			gzipWriters.Put(c.gzip)
			c.budget.Shrink(compressorCost)
		}
	}()
	e.proxy() // it panics if the response breaks off, which must not get the end of a complete one
	if c.gzip != nil {
		e.setWriteDeadline(time.Now().Add(e.server.limits.stall))
		_ = c.gzip.Close()
	}
}

// WriteHeader implements http.ResponseWriter.
func (c *compressor) WriteHeader(status int) {
	h := c.Header()
	switch tag := h.Get("Etag"); {
	case status == http.StatusNotModified:
		if tag != "" && strings.Contains(c.in.Header.Get("If-None-Match"), "W/"+tag) { // the client's copy is ours
			varyByEncoding(h)
			h.Set("Etag", "W/"+tag)
		}
	case status >= http.StatusOK && status != http.StatusNoContent && compressible(h):
		varyByEncoding(h)
		if status == http.StatusPartialContent || !c.start() {
			break
		}
		h.Set("Content-Encoding", "gzip")
		for _, name := range []string{"Content-Length", "Accept-Ranges", "Content-Digest", "Repr-Digest"} {
			delete(h, name)
		}
		if strings.HasPrefix(tag, `"`) { // a strong tag promises the same bytes
			h.Set("Etag", "W/"+tag)
		}
	}
	c.ResponseWriter.WriteHeader(status)
}

// start reports whether the response is compressed from now on. It is not if memory is short.
func (c *compressor) start() bool {
	if c.in.Method == http.MethodHead || c.in.Header["Range"] != nil || !acceptsGzip(c.in.Header) {
		return false
	}
	if c.budget.Grow(0, compressorCost, compressorCost) == 0 {
		return false
	}
	c.gzip = gzipWriters.Get().(*gzip.Writer)
	c.gzip.Reset(c.ResponseWriter)
	return true
}

// Write implements http.ResponseWriter.
func (c *compressor) Write(b []byte) (int, error) {
	if c.gzip != nil {
		return c.gzip.Write(b)
	}
	return c.ResponseWriter.Write(b)
}

// FlushError is for http.ResponseController.
func (c *compressor) FlushError() error {
	if c.gzip != nil {
		if err := c.gzip.Flush(); err != nil {
			return err
		}
	}
	return http.NewResponseController(c.ResponseWriter).Flush()
}

// Unwrap is for http.ResponseController.
func (c *compressor) Unwrap() http.ResponseWriter { return c.ResponseWriter }

// compressible reports whether a response with a header is worth compressing, and may be.
func compressible(h http.Header) bool {
	if n, err := strconv.Atoi(h.Get("Content-Length")); err == nil && n < minCompressed {
		return false
	}
	if h["Content-Encoding"] != nil || mentions(h["Cache-Control"], "no-transform") {
		return false
	}
	kind, _, _ := strings.Cut(h.Get("Content-Type"), ";")
	kind = strings.ToLower(strings.TrimSpace(kind))
	switch {
	case kind == "text/event-stream", strings.HasPrefix(kind, "application/grpc"):
		return false
	case strings.HasPrefix(kind, "text/"), strings.HasSuffix(kind, "+json"), strings.HasSuffix(kind, "+xml"):
		return true
	}
	return slices.Contains(compressibleTypes, kind)
}

func varyByEncoding(h http.Header) {
	if !mentions(h["Vary"], "accept-encoding") {
		h["Vary"] = append(slices.Clip(h["Vary"]), "Accept-Encoding")
	}
}

func mentions(values []string, word string) bool {
	return slices.ContainsFunc(values, func(v string) bool { return strings.Contains(strings.ToLower(v), word) })
}

// acceptsGzip reports whether a request names gzip with a weight above 0 (RFC 9110, 12.5.3).
func acceptsGzip(h http.Header) bool {
	for item := range strings.SplitSeq(strings.ToLower(strings.Join(h["Accept-Encoding"], ",")), ",") {
		if coding, weight, weighted := strings.Cut(item, ";"); strings.TrimSpace(coding) == "gzip" {
			return !weighted || strings.ContainsAny(weight, "123456789")
		}
	}
	return false
}
