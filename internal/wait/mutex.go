package wait

import "sync"

// Mutex is like sync.Mutex, and is handed to its waiters in the order in which they came. The zero value is
// unlocked.
type Mutex struct {
	mu      sync.Mutex
	held    bool
	waiters []chan struct{}
}

// Lock waits until the mutex is free, and takes it.
func (m *Mutex) Lock() {
	m.mu.Lock()
	if !m.held {
		m.held = true
		m.mu.Unlock()
		return
	}
	turn := make(chan struct{})
	m.waiters = append(m.waiters, turn)
	m.mu.Unlock()
	<-turn
}

// Unlock frees the mutex, which must be locked.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case !m.held:
		panic("slowlock: unlock of an unlocked mutex")
	case len(m.waiters) == 0:
		m.held = false
	default:
		close(m.waiters[0])
		m.waiters = m.waiters[1:]
	}
}
