package releaseddatatest

import (
	"slices"
	"testing"
)

func TestDifferences(t *testing.T) {
	const was = `{"Name":"a","Replicas":0,"Labels":{"x":"y"},"Ports":[1,2],"None":null,"Other":{"Internal":true},` +
		`"Own":{}}`
	for _, c := range []struct {
		name, now string
		want      []string
	}{
		{"the same", was, nil},
		{
			"new fields", `{"Name":"a","Replicas":0,"Labels":{"x":"y"},"Ports":[1,2],"Other":{"Internal":true},` +
				`"Own":{"Internal":false,"New":7},"Level":2}`, nil,
		},
		{"lost ones", `{"Name":"a","Labels":{},"Ports":[1],"Other":{},"Own":{}}`, []string{
			`o.Labels.x is lost; it was "y"`, `o.Other.Internal is lost; it was true`, `o.Ports is [1]; it was [1,2]`,
			`o.Replicas is lost; it was 0`,
		}},
		{"changed ones", `{"Name":"b","Replicas":0,"Labels":{"x":"y"},"Ports":[1,3],"Other":{"Internal":true},` +
			`"Own":{}}`, []string{
			`o.Name is "b"; it was "a"`, `o.Ports[1] is 3; it was 2`,
		}},
		{"nothing", `null`, []string{`o is lost; it was ` +
			`{"Labels":{"x":"y"},"Name":"a","None":null,"Other":{"Internal":true},"Own":{},"Ports":[1,2],` +
			`"Replicas":0}`}},
	} {
		t.Run(c.name, func(t *testing.T) {
			before, err := decode([]byte(was))
			if err != nil {
				t.Fatal(err)
			}
			now, err := decode([]byte(c.now))
			if err != nil {
				t.Fatal(err)
			}
			f := &DataDir{fields: map[string]bool{}}
			f.learn("o", before)
			if got := f.differences("o", before, now); !slices.Equal(got, c.want) {
				t.Errorf("%q, not %q", got, c.want)
			}
		})
	}
}

// TestFilledField: a field that was empty in the released version, and has a value now, is not mistaken for a new
// field.
func TestFilledField(t *testing.T) {
	const a, b = "network aaaaaaaaaaaaaaaaaaaaaaaaa", "network bbbbbbbbbbbbbbbbbbbbbbbbb"
	f := &DataDir{fields: map[string]bool{}}
	f.learn(a, map[string]any{"Internal": true})
	got := f.differences(b, map[string]any{}, map[string]any{"Internal": true, "New": true})
	if want := []string{b + ".Internal is true; it was empty"}; !slices.Equal(got, want) {
		t.Errorf("%q, not %q", got, want)
	}
}
