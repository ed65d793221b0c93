package checkup

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/probe"
)

// TestEveryAddressOfService has two clusters and a silent address behind one name. The certificate has that
// name, and no address.
func TestEveryAddressOfService(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	const service = "etcd.shop.invalid"
	ca, until := lab.NewCA(t), time.Now().Add(lab.Valid)
	network := fmt.Sprintf("127.%d.%d.", 1+rand.IntN(250), rand.IntN(250))
	hosts := []string{network + "1", network + "2", network + "3"}
	resolveAllTo(t, hosts)
	_, port, _ := net.SplitHostPort(lab.FreeAddr(t))
	var c *lab.Cluster
	for _, host := range hosts[:2] {
		c = lab.StartEtcdMembers(t, lab.EtcdOptions{
			TLS: true, UnsafeNoFsync: true, ServerPair: ca.IssueFor(t, "etcd", until, service),
			ExtraArgs: []string{"--trusted-ca-file", ca.File, "--listen-client-urls", "https://" + host + ":" + port},
		}, []*lab.EtcdMember{{Name: "m", DataDir: t.TempDir(), PeerURL: "http://" + lab.FreeAddr(t)}})
	}
	c.CA, c.Pair = ca, ca.Issue(t, "client", until)
	access := probe.Access{Endpoints: []string{"https://" + service + ":" + port}, TLS: c.TLSConfig(t)}
	var cl config.Cluster
	cl.Heal.Promote = true
	lab.Eventually(t, 20*time.Second, "both clusters are found", func() error {
		v, err := probe.Look(t.Context(), access, probe.Options{GivenOnly: true})
		if err != nil {
			return err
		}
		in := health.Input{View: v, Place: PlaceOf(&cl)}
		AddPods(t.Context(), &in, access, nil)
		if len(v.Answering()) != 1 || len(in.LeftOut) != 1 ||
			in.LeftOut[0].ClusterID == v.Agreed().ClusterID {
			return fmt.Errorf("the survey has %+v, and %d more answer", v.Answers, len(in.LeftOut))
		}
		return nil
	})
}

// resolveAllTo answers every lookup of this process with IPv4 addresses.
func resolveAllTo(t *testing.T, hosts []string) {
	before := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = before })
	net.DefaultResolver = &net.Resolver{PreferGo: true}
	net.DefaultResolver.Dial = func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go answerQuery(server, hosts)
		return client, nil
	}
}

// answerQuery speaks DNS over a stream (RFC 1035, 4.1 and 4.2.2).
func answerQuery(conn net.Conn, hosts []string) {
	defer func() { _ = conn.Close() }()
	const header, typeA = 12, 1
	var size uint16
	_ = binary.Read(conn, binary.BigEndian, &size) // then nothing is read
	query := make([]byte, size)
	if _, err := io.ReadFull(conn, query); err != nil || size <= header {
		return
	}
	question := query[header : header+bytes.IndexByte(query[header:], 0)+5]
	if question[len(question)-3] != typeA {
		hosts = nil
	}
	answer := slices.Concat(query[:2], []byte{0x85, 0x80, 0, 1, 0, byte(len(hosts)), 0, 0, 0, 0}, question)
	for _, host := range hosts {
		record := []byte{0xc0, header, 0, typeA, 0, 1, 0, 0, 0, 0, 0, 4}
		answer = slices.Concat(answer, record, netip.MustParseAddr(host).AsSlice())
	}
	_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))), answer...))
}
