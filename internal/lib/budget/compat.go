package budget

import "net/netip"

// Budget is an Account as netstack.Config has it. Other programs can reach its methods, so they stay as in 0.5. Their
// claims belong to no service.
type Budget Account

// Released returns the account as a Budget.
func (b *Account) Released() *Budget { return (*Budget)(b) }

// AccountOf reverses Account.Released. It returns nil for nil.
func AccountOf(b *Budget) *Account { return (*Account)(b) }

// Admit is Account.Admit for n bytes.
func (b *Budget) Admit(from netip.Addr, n int64) bool {
	return AccountOf(b).Admit(Claim{Client: from, Bytes: n})
}

// Extend is Admit for a preferred claim.
func (b *Budget) Extend(from netip.Addr, n int64) bool {
	return AccountOf(b).Admit(Claim{Client: from, Bytes: n, Preferred: true})
}

// Charge is Account.Charge for n bytes.
func (b *Budget) Charge(from netip.Addr, n int64) { AccountOf(b).Charge(Claim{Client: from, Bytes: n}) }

// Release gives back n bytes of Admit, Extend or Charge.
func (b *Budget) Release(from netip.Addr, n int64) {
	AccountOf(b).Release(Claim{Client: from, Bytes: n})
}

// Grow is Account.Grow.
func (b *Budget) Grow(held, least, most int64) int64 { return AccountOf(b).Grow(held, least, most) }

// Shrink is Account.Shrink.
func (b *Budget) Shrink(n int64) { AccountOf(b).Shrink(n) }

// Size is Account.Size.
func (b *Budget) Size() int64 { return AccountOf(b).Size() }

// Changed is Account.Changed.
func (b *Budget) Changed() <-chan struct{} { return AccountOf(b).Changed() }

// State is a Report without its shortages.
type State struct {
	Size, Used int64
	Refusals   uint64
	Refusing   bool
	// Refused is the last client of the most frequent refusal.
	Refused netip.Prefix
}

// State returns the present state.
func (b *Budget) State() State {
	r := AccountOf(b).State()
	s := State{Size: r.Size, Used: r.Used, Refusals: r.Refusals, Refusing: r.Refusing}
	for _, shortage := range r.Shortages {
		if shortage.Client.IsValid() {
			s.Refused = shortage.Client
			break
		}
	}
	return s
}
