package imagecopy

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// Message is one of the engine's messages about the progress of a pull or load.
type Message struct {
	ID             string `json:"id"` // of a layer
	Status         string `json:"status"`
	Stream         string `json:"stream"` // text for users
	ProgressDetail struct {
		Current int64 `json:"current"`
		Total   int64 `json:"total"`
	} `json:"progressDetail"`
	ErrorDetail struct {
		Message string `json:"message"`
	} `json:"errorDetail"`
	// Error has the same text as ErrorDetail: some engines send only one of them.
	Error string `json:"error"`
}

// ReadMessages reads an engine's messages to their end, and returns the error in them. It calls next, if not nil, for
// the others.
func ReadMessages(r io.Reader, next func(Message)) error {
	for d := json.NewDecoder(r); ; {
		var m Message
		switch err := d.Decode(&m); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("read the engine's progress: %w", err)
		case m.ErrorDetail.Message != "" || m.Error != "":
			return errors.New(cmp.Or(m.ErrorDetail.Message, m.Error))
		}
		if next != nil {
			next(m)
		}
	}
}
