package apiserver

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/internal/jsonbody"
)

// jsonObject is a JSON object of the engine or for it. Fields that this program does not know stay as they are.
type jsonObject map[string]json.RawMessage

func (o jsonObject) set(key string, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	o[key] = text
	return nil
}

// merge sets fields of the object that is the value of key.
func (o jsonObject) merge(key string, values map[string]any) error {
	part := jsonObject{}
	if len(o[key]) > 0 {
		if err := json.Unmarshal(o[key], &part); err != nil {
			return fmt.Errorf("decode the engine's answer: %w", err)
		}
	}
	if part == nil { // null
		part = jsonObject{}
	}
	for k, v := range values {
		if err := part.set(k, v); err != nil {
			return err
		}
	}
	return o.set(key, part)
}

// filterList keeps only the wanted elements of the list that is the value of key.
func filterList[T any](o jsonObject, key string, wanted func(T) bool) error {
	var all []json.RawMessage
	if len(o[key]) == 0 || json.Unmarshal(o[key], &all) != nil || all == nil {
		return nil
	}
	out := []json.RawMessage{}
	for _, text := range all {
		var v T
		if err := json.Unmarshal(text, &v); err != nil {
			return fmt.Errorf("decode the engine's answer: %w", err)
		}
		if wanted(v) {
			out = append(out, text)
		}
	}
	return o.set(key, out)
}

// takeKey removes a key, in upper or lower case as the engine accepts it, and returns its value; null if there is none.
func takeKey(m map[string]json.RawMessage, key string) json.RawMessage {
	out := json.RawMessage("null")
	for k, v := range m {
		if strings.EqualFold(k, key) {
			out = v
			delete(m, k)
		}
	}
	return out
}

// changeBody changes the JSON object in a request's body.
func changeBody(r *http.Request, change func(jsonObject) error) error {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return err
	}
	o := jsonObject{}
	if err := json.Unmarshal(body, &o); err != nil {
		return apierr.Invalid("read the request: %w", err)
	}
	if err := change(o); err != nil {
		return err
	}
	if body, err = json.Marshal(o); err != nil {
		return err
	}
	jsonbody.Set(r, body)
	return nil
}

// peek reads a JSON body into v, and leaves the body as it was for the proxy.
func peek(r *http.Request, v any) error {
	data, err := jsonbody.Hold(r, maxBody)
	if err != nil {
		return err
	}

	defer jsonbody.Set(r, data) // for the next reader
	return httputils.ReadJSON(r, v)
}
