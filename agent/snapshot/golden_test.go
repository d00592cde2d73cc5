package snapshot

import (
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

func TestGolden(t *testing.T) {
	goldentest.Check(t, "header.json", goldentest.JSON[Header]())
	goldentest.Check(t, "grant.json", goldentest.JSON[grant]())
	goldentest.Check(t, "span.json", goldentest.JSON[Span]())
	goldentest.Check(t, "image.json", goldentest.JSON[Image]())
	goldentest.Check(t, "backup-header.json", goldentest.JSON[backupHeader]())
	same := func(b []byte) ([]byte, error) { return b, nil }
	goldentest.CheckValue(t, "pass", goldentest.Codec[[]byte]{Encode: same, Decode: same, Text: goldentest.Exact},
		smallPass(t))
	goldentest.CheckValue(t, "pack-index", goldentest.Codec[[]byte]{Encode: same, Decode: reencodePackIndex,
		Text: goldentest.Exact}, smallPackIndex())
}

func reencodePackIndex(raw []byte) ([]byte, error) {
	packs, err := parsePackIndex(raw)
	again := []byte(packIndexMagic)
	for _, p := range packs {
		again = p.append(again)
	}
	return again, err
}

// TestFormat1 reads repositories that were written in format 1. They never change: users keep theirs for years.
func TestFormat1(t *testing.T) {
	dir, err := filepath.Abs("testdata/format1")
	check(t, err)
	for _, r := range []*Repository{OpenDir(dir+"/node", "set"), offSiteIn(t, dir+"/outside").Open("set")} {
		all := ids(t, r)
		if len(all) != 1 {
			t.Fatalf("found the snapshots %v", all)
		}
		wantRestored(t, r, all[0], sample())
	}
}
