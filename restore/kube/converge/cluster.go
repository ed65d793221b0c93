package converge

import (
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"regexp"
	"strings"
	"sync"

	"etcd-steward/restore/kube"
)

// remainingType matches a type in the message of the condition NamespaceContentRemaining.
var remainingType = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(` ([a-z][a-z0-9.-]*?)\.? has \d+ resource instances`)
})

func judgeNamespace(s subject) Finding {
	if s.Text("metadata.deletionTimestamp") == "" {
		return done("active")
	}
	if c := s.Condition("NamespaceDeletionDiscoveryFailure"); c.True() {
		f := waiting(Controller, c.Reason, "stuck in Terminating: an API is unavailable", c.Message)
		f.Next = s.env.Command("get", kube.Ref{Resource: "apiservices"})
		return f
	}
	f := judgeDeletion(s)
	for _, name := range s.Texts("spec.finalizers") {
		if name != "kubernetes" {
			f.Component, f.Evidence = Controller, append(f.Evidence, "finalizer "+name)
		}
	}
	if c := s.Condition("NamespaceFinalizersRemaining"); c.True() {
		f.Component, f.Evidence = Controller, append(f.Evidence, c.Message)
	}
	if f.Component == Controller {
		f.Reason, f.Message = "Finalizer", "stuck in Terminating until a finalizer is removed"
	}
	for _, name := range []string{"NamespaceDeletionContentFailure", "NamespaceContentRemaining"} {
		c := s.Condition(name)
		if !c.True() {
			continue
		}
		f.Evidence = append(f.Evidence, c.Message)
		var types []string
		for _, match := range remainingType().FindAllStringSubmatch(c.Message, 5) {
			types = append(types, match[1])
		}
		if len(types) > 0 {
			f.Next = s.env.Command("get", kube.Ref{Resource: strings.Join(types, ","), Namespace: s.ref.Name},
				"-o", "custom-columns=KIND:.kind,NAME:.metadata.name,FINALIZERS:.metadata.finalizers")
		}
	}
	return f
}

func judgeAPIService(s subject) Finding {
	c := s.Condition("Available")
	switch {
	case c.True():
		return done("available")
	case s.Text("spec.service.name") == "":
		return waiting(APIServer, "Unavailable", "the API is not available", c.String())
	}
	f := waiting(Controller, "Unavailable", "the aggregated API is not available", c.String())
	if c.Reason == "ServiceNotFound" {
		f.Evidence = append(f.Evidence, "install its server again, or else remove the registration")
		f = s.env.AdviseDeletion(f, s.ref)
	}
	return f
}

func judgeCSR(s subject) Finding {
	signer, user := s.Text("spec.signerName"), s.Text("spec.username")
	origin := "requested by " + user + " from " + signer
	switch {
	case s.Text("status.certificate") != "", s.Condition("Denied").True():
		return done("decided")
	case signer != "kubernetes.io/kube-apiserver-client-kubelet" && signer != "kubernetes.io/kubelet-serving":
		return noted(Controller, "Pending", "the certificate has not been issued", origin)
	case s.Condition("Failed").True():
		return noted(Kubelet, "Rejected", "the signer has rejected the request", origin)
	case s.Condition("Approved").True():
		return waiting(ControllerManager, "NotSigned", "approved, but not signed", origin)
	}
	f := waiting(Kubelet, "Pending", "a kubelet's certificate request awaits approval", origin)
	// Approving a request for another name would give the requester that node's identity.
	if r := parseRequest(s.Text("spec.request")); r != nil && r.Subject.CommonName == user {
		names := r.DNSNames
		for _, ip := range r.IPAddresses {
			names = append(names, ip.String())
		}
		if len(names) > 0 {
			f.Evidence = append(f.Evidence, "approve only if the node owns "+strings.Join(names, ", "))
		}
		f.Next = s.env.Command("certificate approve", kube.Ref{Resource: "csr", Name: s.ref.Name})
	}
	return f
}

func parseRequest(encoded string) *x509.CertificateRequest {
	text, _ := base64.StdEncoding.DecodeString(encoded)
	block, _ := pem.Decode(text)
	if block == nil {
		return nil
	}
	r, _ := x509.ParseCertificateRequest(block.Bytes)
	return r
}

func judgeClaim(s subject) Finding {
	phase, volume := s.Text("status.phase"), s.Text("spec.volumeName")
	provisioner := s.Entry("metadata.annotations", "volume.kubernetes.io/storage-provisioner")
	consumed := s.Entry("metadata.annotations", "volume.kubernetes.io/selected-node") != ""
	switch {
	case phase == "Bound":
		return done("bound")
	case phase == "Lost":
		return failed(Storage, "Lost", "volume "+volume+" is missing or bound to another claim")
	case volume != "":
		return waiting(ControllerManager, "NotBound", "not bound to volume "+volume)
	case s.env.LateBinding[s.Text("spec.storageClassName")] && !consumed:
		return done("binds when a pod uses it")
	case provisioner != "":
		return waiting(Storage, "NotBound", provisioner+" has not provisioned a volume")
	}
	return waiting(Storage, "NotBound", "not bound to a volume")
}

func judgeVolume(s subject) Finding {
	switch phase := s.Text("status.phase"); phase {
	case "Bound", "Available":
		return done(strings.ToLower(phase))
	case "Released":
		return noted(Storage, phase,
			"claim "+s.Text("spec.claimRef.namespace")+"/"+s.Text("spec.claimRef.name")+" was deleted",
			"reclaim policy "+s.Text("spec.persistentVolumeReclaimPolicy"))
	case "Failed":
		return failed(Storage, "ReclaimFailed", "the volume cannot be reclaimed",
			s.Text("status.message"))
	}
	return waiting(ControllerManager, NotObserved, "the volume has not been made available")
}

func judgeAttachment(s subject) Finding {
	if s.Bool("status.attached") {
		return done("attached")
	}
	message := s.Text("spec.attacher") + " has not attached the volume to " + s.Text("spec.nodeName")
	if cause := s.Text("status.attachError.message"); cause != "" {
		return failed(Storage, "NotAttached", message, cause)
	}
	return waiting(Storage, "NotAttached", message)
}
