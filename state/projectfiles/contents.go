package projectfiles

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
)

// maxContents limits Contents as JSON, in bytes.
const maxContents = 256 << 20

// Contents is what a volume has, as far as a merge depends on it.
type Contents struct {
	// Version is the ID of the secret whose files were last put there, if that is known.
	Version string `json:"version,omitempty"`
	// Sent has each entry as a deploy has last written it.
	Sent Files `json:"sent,omitempty"`
	// Changed has what tasks have written or added, not always with its hash. What they have removed has no Kind. The
	// entry Top stands for changes that are not listed.
	Changed Files `json:"changed,omitempty"`
	// HoldsData is set once new seeds are merged into the volume. Until then each seed gets a new version of it.
	HoldsData bool `json:"holds_data,omitempty"`
}

// Encode returns the contents as compressed JSON.
func (c Contents) Encode() ([]byte, error) {
	var data bytes.Buffer
	w := gzip.NewWriter(&data)
	err := errors.Join(json.NewEncoder(w).Encode(c), w.Close())
	return data.Bytes(), err
}

// DecodeContents reverses Encode.
func DecodeContents(data []byte) (c Contents, _ error) {
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return c, err
	}
	err = json.NewDecoder(io.LimitReader(r, maxContents)).Decode(&c)
	return c, err
}
