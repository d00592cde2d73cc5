package goldentest

import (
	"encoding/json"
	"errors"
	"strconv"
)

// Sealer does not encrypt: golden files show what would be sealed, and for which place. Those of package secrets
// contain sealed data.
type Sealer struct{}

// shown is plain text with its place. JSON is in JSON, any other text in Bytes.
type shown struct {
	Place string
	JSON  json.RawMessage `json:",omitempty"`
	Bytes []byte          `json:",omitempty"`
}

// Seal returns plain and its place as JSON.
func (Sealer) Seal(ad, plain []byte) []byte {
	s := shown{Place: strconv.Quote(string(ad)), Bytes: plain}
	if json.Valid(plain) {
		s.JSON, s.Bytes = plain, nil
	}
	text, err := json.Marshal(s)
	if err != nil {
		panic(err) // both can always be encoded
	}
	return text
}

// Open returns what was passed to Seal for the same place.
func (Sealer) Open(ad, sealed []byte) ([]byte, error) {
	var s shown
	if err := json.Unmarshal(sealed, &s); err != nil {
		return nil, err
	}
	if s.Place != strconv.Quote(string(ad)) {
		return nil, errors.New("sealed for another place")
	}
	if s.JSON != nil {
		return s.JSON, nil
	}
	return s.Bytes, nil
}
