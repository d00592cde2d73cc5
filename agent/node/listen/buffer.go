package listen

import (
	"bytes"
	"net/http"
)

// Buffer is a response that is kept in memory. The zero value is ready.
type Buffer struct {
	bytes.Buffer
	header http.Header
	Code   int
}

// Header implements http.ResponseWriter.
func (c *Buffer) Header() http.Header {
	if c.header == nil {
		c.header = http.Header{}
	}
	return c.header
}

// WriteHeader implements http.ResponseWriter.
func (c *Buffer) WriteHeader(code int) { c.Code = code }

// CopyTo sends the response.
func (c *Buffer) CopyTo(w http.ResponseWriter) error {
	if t := c.header.Get("Content-Type"); t != "" {
		w.Header().Set("Content-Type", t)
	}
	w.WriteHeader(c.Code)
	_, err := w.Write(c.Bytes())
	return err
}
