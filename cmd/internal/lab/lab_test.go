package lab

import "testing"

// TestReadLab: the lab can be listed while one of its nodes takes long to start.
func TestReadLab(t *testing.T) {
	dir := t.TempDir()
	busy, err := openLab(dir, true)
	if err != nil {
		t.Fatal(err)
	}
	defer busy.close()
	if err := busy.grow(2, 1); err != nil {
		t.Fatal(err)
	}
	if err := busy.save(); err != nil {
		t.Fatal(err)
	}
	if _, err := openLab(dir, false); err == nil {
		t.Error("two commands change one lab")
	}
	l, err := readLab(dir)
	if err != nil || len(l.Nodes) != 2 {
		t.Errorf("%+v, %v", l, err)
	}
}
