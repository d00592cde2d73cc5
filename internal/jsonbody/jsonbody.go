// Package jsonbody limits what the JSON of another process can make this one allocate.
//
// A limit on bytes is not enough, because the three bytes `{},` become a whole struct in a list. So the values of a
// text are counted before it is decoded. The count knows no Go types, and therefore also protects decoders that are not
// ours, such as Docker's routers and an engine behind a proxy. Checking the syntax is left to the decoder.
package jsonbody

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
)

// The limits of a text of up to baseBytes. Where longer texts are allowed, the numbers of elements and fields grow in
// proportion, up to maxScale times.
const (
	baseBytes = 4 << 20
	maxScale  = 4

	maxElements = 1 << 16 // of all lists together
	maxFields   = 1 << 19 // of all objects together
	maxString   = 8 << 20 // bytes
)

// What an element and a field take at most once they are decoded, roughly, in bytes.
const elementCost, fieldCost = 256, 64

// Error says which limit a text exceeds.
type Error struct {
	Limit int
	// Unit is what the limit counts, in the plural.
	Unit string
}

// Error implements error.
func (e *Error) Error() string { return fmt.Sprintf("JSON with more than %d %s", e.Limit, e.Unit) }

// InvalidParameter gives the error status 400 in Docker's API.
func (*Error) InvalidParameter() {}

// Check returns an *Error if a text has too many values for a place where maxBytes are allowed. Otherwise it returns
// an estimate of the bytes that its values take once they are decoded, apart from the contents of strings.
func Check(text []byte, maxBytes int64) (cost int64, _ error) {
	scale := int(min(max(maxBytes/baseBytes, 1), maxScale))
	c := counter{maxElements: scale * maxElements, maxFields: scale * maxFields}
	if err := c.count(text); err != nil {
		return 0, err
	}
	return int64(c.elements*elementCost + c.fields*fieldCost), nil
}

// Unmarshal is json.Unmarshal after Check, for a text whose length the caller has limited.
func Unmarshal(text []byte, v any) error {
	if _, err := Check(text, int64(len(text))); err != nil {
		return err
	}
	return json.Unmarshal(text, v)
}

// Decode reads r to its end, and decodes it into v. The error for more than maxBytes is an *http.MaxBytesError.
func Decode(r io.Reader, maxBytes int64, v any) error {
	text, err := io.ReadAll(http.MaxBytesReader(nil, io.NopCloser(r), maxBytes))
	if err != nil {
		return err
	}

	if _, err := Check(text, maxBytes); err != nil {
		return err
	}
	return json.Unmarshal(text, v)
}

// held is the body of a request that is in memory.
type held struct {
	*bytes.Reader
	data []byte
}

// Close implements io.Closer.
func (held) Close() error { return nil }

// Hold returns the whole body of a request, and lets the next reader start at its beginning. Further calls return the
// same bytes, which must not be changed. The error for more than maxBytes is an *http.MaxBytesError.
func Hold(r *http.Request, maxBytes int64) ([]byte, error) {
	if r.ContentLength > maxBytes {
		return nil, &http.MaxBytesError{Limit: maxBytes}
	}

	data := Held(r)
	if data == nil {
		// With the room to find the end, the buffer never grows for a body that announces its length.
		buffer := bytes.NewBuffer(make([]byte, 0, max(r.ContentLength, 0)+bytes.MinRead))
		if _, err := buffer.ReadFrom(http.MaxBytesReader(nil, r.Body, maxBytes)); err != nil {
			return nil, err
		}
		data = buffer.Bytes()
	}

	Set(r, data)
	return data, nil
}

// Held returns the body that Hold or Set has given a request, or nil.
func Held(r *http.Request) []byte {
	body, _ := r.Body.(held)
	return body.data
}

// Set gives a request another body, of a known length.
func Set(r *http.Request, data []byte) {
	r.Body = held{bytes.NewReader(data), data}
	r.ContentLength = int64(len(data))
	r.TransferEncoding = nil
}
