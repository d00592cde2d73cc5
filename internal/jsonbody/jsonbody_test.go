package jsonbody

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// list returns n items with commas.
func list(item string, n int) string { return strings.Repeat(item+",", n-1) + item }

func TestCheck(t *testing.T) {
	const elements, fields, inString = "elements in its lists", "fields and variables", "bytes in a string"
	full, over := list("{}", maxElements), list("{}", maxElements+1)
	for name, c := range map[string]struct {
		text     string
		maxBytes int64
		exceeds  string
	}{
		"a full list":            {text: `[` + full + `]`},
		"one more":               {text: `[` + over + `]`, exceeds: elements},
		"numbers become structs": {text: `[` + list("0", maxElements+1) + `]`, exceeds: elements},
		"lists add up":           {text: `{"a":[` + full + `],"b":[1]}`, exceeds: elements},
		"nested lists":           {text: strings.Repeat("[", maxElements+1), exceeds: elements},
		"a list in a string":     {text: `{"a":"\"[` + over + `]"}`},
		"after a backslash":      {text: `{"a":"\\","b":[` + over + `]}`, exceeds: elements},
		"many labels":            {text: `{` + list(`"a":""`, maxFields+1) + `}`, exceeds: fields},
		"many variables":         {text: `{"Env" : [` + list(`"A=1"`, maxFields-1) + `]}`},
		"too many variables":     {text: `{"Env":[` + list(`"A=1"`, maxFields) + `]}`, exceeds: fields},
		"a list after variables": {text: `{"Env":["A=1"],"Mounts":[` + over + `]}`, exceeds: elements},
		"a list in variables":    {text: `{"Env":[[` + over + `]]}`, exceeds: elements},
		"a list after that word": {text: `["Env",[` + over + `]]`, exceeds: elements},
		"a list in our label":    {text: `{"meshswarm.pre_start":"[` + over + `,{}]"}`, exceeds: elements},
		"the same with escapes": {
			text: `{"\u006deshswarm.web":"` + strings.Repeat(`a\u0020`, maxElements+1) + `"}`, exceeds: elements,
		},
		"the label after ours": {text: `{"meshswarm.web":"a","b":"` + over + `,{}"}`},
		"a long string":        {text: `"` + strings.Repeat("a", maxString), exceeds: inString},
		"a larger route":       {text: `[` + list("0", maxScale*maxElements) + `]`, maxBytes: 128 << 20},
		"its limit": {
			text: `[` + list("0", maxScale*maxElements+1) + `]`, maxBytes: 128 << 20, exceeds: elements,
		},
		"no JSON": {text: `]},:"\`},
	} {
		var got string
		_, err := Check([]byte(c.text), c.maxBytes)
		if e, ok := errors.AsType[*Error](err); ok {
			got = e.Unit
		}
		if got != c.exceeds {
			t.Errorf("%s: got %v, want the limit on %q", name, err, c.exceeds)
		}
	}
}

// FuzzCheck: the cost covers each value that a decoder finds.
func FuzzCheck(f *testing.F) {
	f.Add(`{"Env":["a",{"b":[1,2]}],"c\"":"]\\","d":[[],{},null]}`)
	f.Fuzz(func(t *testing.T, text string) {
		cost, err := Check([]byte(text), baseBytes)
		var v any
		if err != nil || json.Unmarshal([]byte(text), &v) != nil {
			return
		}

		if want := costOf("", v); cost < want {
			t.Errorf("Check(%q) = %d, want at least %d", text, cost, want)
		}
	})
}

func costOf(key string, v any) (cost int64) {
	switch v := v.(type) {
	case map[string]any:
		for key, value := range v {
			cost += fieldCost + costOf(key, value)
		}
	case []any:
		each := int64(elementCost)
		if key == envKey {
			each = fieldCost
		}
		for _, value := range v {
			cost += each + costOf("", value)
		}
	}
	return cost
}

func TestDecode(t *testing.T) {
	var got []int
	if err := Decode(strings.NewReader("[1,2]"), 5, &got); err != nil || len(got) != 2 {
		t.Errorf("a text that fits: got %v and %v", got, err)
	}

	err := Decode(strings.NewReader("[1,2] "), 5, &got)
	if _, ok := errors.AsType[*http.MaxBytesError](err); !ok {
		t.Errorf("a long text: got %v, want the limit on bytes", err)
	}

	many := "[" + list("0", maxElements+1) + "]"
	for _, err := range []error{Decode(strings.NewReader(many), baseBytes, &got), Unmarshal([]byte(many), &got)} {
		if _, ok := errors.AsType[*Error](err); !ok || len(got) != 2 {
			t.Errorf("a long list: got %d elements and %v, want it refused before it is decoded", len(got), err)
		}
	}
}

func TestHold(t *testing.T) {
	for _, length := range []int64{4, -1} {
		request := func() *http.Request {
			r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader("body"))
			r.ContentLength = length
			return r
		}

		if _, err := Hold(request(), 3); err == nil {
			t.Errorf("length %d: a body beyond the limit is accepted", length)
		}

		r := request()
		first, err := Hold(r, 4)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, r.Body)

		second, _ := Hold(r, 4)
		again, _ := io.ReadAll(r.Body)
		if &first[0] != &second[0] || string(again) != "body" || r.ContentLength != 4 {
			t.Errorf("length %d: read %q of %d bytes again, want the same body without a copy", length, again,
				r.ContentLength)
		}
	}
}
