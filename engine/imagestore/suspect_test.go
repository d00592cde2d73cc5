package imagestore

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/engine/userns"
)

// rot changes a byte of a file as a failing disk does: its size and time stay.
func rot(path, text string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	return errors.Join(changeByte(path, text), os.Chtimes(path, time.Time{}, info.ModTime()))
}

// overwrite changes a byte of a file as a program does. It sets the time, because the kernel's clock is coarse.
func overwrite(path, text string) error {
	return errors.Join(changeByte(path, text), os.Chtimes(path, time.Time{}, time.Now()))
}

func openForm(t *testing.T, shared bool) *Store {
	t.Helper()
	if shared {
		return openIn(t, storeDir(t), unused(userns.Available()))
	}
	return open(t)
}

// An image that arrives again is read only if something suggests damage. Rot shows whether it has been read.
func TestArrivalChecksSuspects(t *testing.T) {
	image := built(t, runtime.GOARCH, []file{text("page", intactText)}, []file{text("other", "more")})
	ref := push(t, serve(t, nil), "shop:1", image)
	rotFile := func(s *Store, e *entry) error { return rot(lowestFile(s, e), "") }
	rotRoot := func(_ *Store, e *entry) error { return rot(e.root, intactText) }

	for _, c := range []struct {
		name                        string
		shared, verify, wantsRepair bool
		// isInLayer is set for damage that only a look at each file shows, which a pull does not take.
		isInLayer bool
		damage    func(*Store, *entry) error
	}{
		{name: "file with its size and time", shared: true, damage: rotFile},
		{name: "root with its size and time", damage: rotRoot},
		{name: "verified file", shared: true, verify: true, wantsRepair: true, damage: rotFile},
		{name: "verified root", verify: true, wantsRepair: true, damage: rotRoot},
		{name: "overwritten file", shared: true, wantsRepair: true, isInLayer: true,
			damage: func(s *Store, e *entry) error { return overwrite(lowestFile(s, e), "") }},
		{name: "short file", shared: true, wantsRepair: true, isInLayer: true, damage: func(s *Store, e *entry) error {
			path := lowestFile(s, e)
			return errors.Join(os.Truncate(path, 1), os.Chtimes(path, time.Time{}, time.Unix(1, 0)))
		}},
		{name: "missing file", shared: true, wantsRepair: true, isInLayer: true,
			damage: func(s *Store, e *entry) error { return os.Remove(lowestFile(s, e)) }},
		{name: "missing file that a check has found", shared: true, wantsRepair: true,
			damage: func(s *Store, e *entry) error {
				defer s.checkByID(t.Context(), e.ID, round{})
				return os.Remove(lowestFile(s, e))
			}},
		{name: "missing layer", shared: true, wantsRepair: true,
			damage: func(s *Store, e *entry) error { return userns.RemoveAll(s.own(e.stems[0])) }},
		{name: "overwritten root", wantsRepair: true,
			damage: func(_ *Store, e *entry) error { return overwrite(e.root, intactText) }},
		{name: "overwritten blob", wantsRepair: true,
			damage: func(_ *Store, e *entry) error { return overwrite(e.files[firstLayer], "") }},
	} {
		for _, how := range []string{"pull", "load"} {
			if c.verify && how == "load" {
				continue
			}
			t.Run(c.name+"/"+how, func(t *testing.T) {
				s := openForm(t, c.shared)
				loaded(t, s, image)
				if err := c.damage(s, s.images[image.id()]); err != nil {
					t.Fatal(err)
				}

				var err error
				if how == "pull" {
					_, err = s.Pull(t.Context(), ref, PullOptions{Verify: c.verify}, nil)
				} else {
					_, err = s.Load(t.Context(), bytes.NewReader(ociArchive(t, image, "", "")), nil)
				}
				if err != nil {
					t.Fatal(err)
				}

				s.checkByID(t.Context(), image.id(), round{})
				want := c.wantsRepair && (how == "load" || !c.isInLayer)
				if isRepaired := len(Damaged(s)) == 0; isRepaired != want {
					t.Errorf("after the %s, the image is repaired: %v, want %v", how, isRepaired, want)
				}
			})
		}
	}
}

// The base rots after the first image of a round, so a second read of it would be noticed.
func TestRoundReadsLayersOnce(t *testing.T) {
	for _, shared := range []bool{true, false} {
		t.Run(fmt.Sprint("shared ", shared), func(t *testing.T) {
			s := openForm(t, shared)
			base, middle := []file{text("page", intactText)}, []file{text("middle", "more")}
			var last *entry
			for _, layers := range [][][]file{
				{base}, {base, middle}, {base, middle, {text("page", "1")}}, {base, middle, {text("new", "2")}},
				{base, {text("other", "3")}},
			} {
				image := built(t, runtime.GOARCH, layers...)
				loaded(t, s, image)
				last = s.images[image.id()]
			}
			path := last.files[firstLayer]
			if shared {
				path = lowestFile(s, last)
			}

			checked := 0
			rest := func(context.Context, time.Duration) error {
				checked++
				if checked == 1 {
					return rot(path, "")
				}
				return nil
			}
			s.checkAll(t.Context(), rest)
			if got := len(Damaged(s)); got != 0 || checked != 5 {
				t.Errorf("the first round has found %d damaged images among %d, want 0 among 5", got, checked)
			}

			s.checkAll(t.Context(), rest)
			if got := len(Damaged(s)); got != 5 {
				t.Errorf("the second round has found %d damaged images, want 5", got)
			}
		})
	}
}

func FuzzReadPiece(f *testing.F) {
	f.Add(int64(512), int64(3), "files/a \"b\"\n\xff")
	f.Add(int64(0), int64(0), "")
	f.Fuzz(func(t *testing.T, before, size int64, path string) {
		_, _ = readPiece(bufio.NewReader(strings.NewReader(path))) // it must not panic

		line := fmt.Sprintf(pieceFormat, before, size, path)
		got, err := readPiece(bufio.NewReader(strings.NewReader(line)))
		if want := (piece{before, size, path}); got != want || err != nil {
			t.Errorf("readPiece(%q) = %v, %v, want %v", line, got, err, want)
		}
	})
}
