package budget

import "testing"

func TestReleasedMethods(t *testing.T) {
	b := New(size).Released()
	b.Charge(client(0), unit)
	if !b.Admit(client(0), unit) || !b.Extend(client(0), unit) || b.Admit(client(1), size) {
		t.Error("want two units admitted, and the whole budget refused")
	}
	b.Release(client(0), unit)
	b.Shrink(b.Grow(0, unit, unit))
	want := State{Size: b.Size(), Used: 2 * unit, Refusals: 1, Refusing: true, Refused: ClientOf(client(1))}
	if got := b.State(); got != want || len(b.Changed()) == 0 {
		t.Errorf("got %+v, want %+v and a signal", got, want)
	}
}
