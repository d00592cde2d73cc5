package apiserver

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/image"
)

func TestPruneSelector(t *testing.T) {
	now := time.Now()
	images := []image.Summary{
		{ID: "old", Created: now.Add(-48 * time.Hour).Unix()},
		{ID: "labelled", Created: now.Unix(), Labels: map[string]string{"a": "b"}},
		{ID: "tagged", Created: now.Unix(), RepoTags: []string{"web:1"}},
	}
	for filters, want := range map[string]string{
		``:                            "old labelled",
		`{"dangling":{"false":true}}`: "old labelled tagged",
		`{"until":{"24h":true}}`:      "old",
		`{"label":{"a=b":true}}`:      "labelled",
		`{"label!":{"a":true}}`:       "old",
		`{"until":{"soon":true}}`:     "refused",
		`{"dangling":{"maybe":true}}`: "refused",
		`{"reference":{"web":true}}`:  "refused",
	} {
		var got []string
		selects, err := pruneSelector(filters, now)
		if err != nil {
			got = []string{"refused"}
		}
		for _, i := range images {
			if err == nil && selects(i) {
				got = append(got, i.ID)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %v, want %s (%v)", filters, got, want, err)
		}
	}
}
