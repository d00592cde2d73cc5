package project

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/google/go-cmp/cmp"
	"github.com/moby/go-archive"

	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// entriesIn lists the files and links in a directory with their hashes, and its directories.
func (s *site) entriesIn(dir string) projectfiles.Files {
	files := projectfiles.Files{}
	s.must(fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case d.IsDir():
			files[name] = projectfiles.Entry{Kind: projectfiles.Directory}
		case d.Type() == fs.ModeSymlink:
			target, err := os.Readlink(filepath.Join(dir, name))
			s.must(err)
			files[name] = projectfiles.LinkTo(target)
		default:
			content, err := os.ReadFile(filepath.Join(dir, name))
			s.must(err)
			files[name] = projectfiles.Entry{Kind: projectfiles.File, Hash: string(content)}
		}
		return err
	}))
	return files
}

// execute runs a command line on this machine, with the library that `meshswarm cp` uses.
func (s *site) execute(line string) {
	s.Log(line)
	plain := strings.NewReplacer("meshswarm exec s_a ", "", "meshswarm ", "", " -a", "", "s_a:", "").Replace(line)
	for command := range strings.SplitSeq(plain, " && ") {
		words := strings.Fields(command)
		last := words[len(words)-1]
		switch {
		case words[0] == "cp":
			s.must(archive.CopyResource(words[len(words)-2], last, words[1] == "-L"))
		case words[0] == "mkdir":
			s.must(os.MkdirAll(last, 0o755))
		case words[1] == "-r":
			s.must(os.RemoveAll(last))
		default:
			s.must(os.Remove(last))
		}
	}
}

func TestWaysOutForAllKinds(t *testing.T) {
	// Each has another version of d/x. The links point to a and b, which no command may touch.
	versions := map[string]string{
		"file":              "d/x=1",
		"other file":        "d/x=2",
		"link":              "d/x->../a",
		"link to directory": "d/x->../b",
		"dangling link":     "d/x->none",
		"directory":         "d/x/y=1",
		"missing":           "d/",
		"no parent":         "",
		"parent is a file":  "d=1",
		"parent is a link":  "d->b",
	}
	for inCheckout, ours := range versions {
		for inVolume, theirs := range versions {
			if inCheckout == inVolume || !strings.Contains(ours+theirs, "d/x") {
				continue
			}
			for _, way := range []string{fetch, overwrite} {
				t.Run(inCheckout+"/"+inVolume+"/"+way, func(t *testing.T) {
					(&site{T: t}).resolve(ours, theirs, way)
				})
			}
		}
	}
}

// resolve follows a way out of a conflict on d/x, and checks the outcome.
func (s *site) resolve(ours, theirs, way string) {
	const bystanders = "a=a b/x=b "
	checkout, volume := writeCheckout(s.T, bystanders+ours), writeCheckout(s.T, bystanders+theirs)
	use := volumeUse{Target: volume, VolumeOptions: &mount.VolumeOptions{}, service: "s_a"}
	next := &succession{source: checkout, uses: []volumeUse{use}}
	next.have.Changed = s.entriesIn(volume)

	winner := volume
	if way == overwrite {
		winner = checkout
	}
	want := s.entriesIn(winner)
	delete(want, "d") // it changes only where it is in the way

	s.execute(regexp.MustCompile(way + ", run `([^`]*)`").FindStringSubmatch(next.waysOut("d/x"))[1])

	for _, dir := range []string{checkout, volume} {
		got := s.entriesIn(dir)
		delete(got, "d")
		if diff := cmp.Diff(want, got); diff != "" {
			s.Errorf("%s (-want +got):\n%s", dir, diff)
		}
	}
}
