package kubecmd

import (
	"context"
	"errors"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
)

// Command returns `steward kube`.
func Command() *command.Spec {
	return &command.Spec{
		Name: "kube", Summary: "read, compare and bring back Kubernetes objects; verify a restore",
		Commands: []*command.Spec{
			getCommand(), censusCommand(), historyCommand(), diffCommand(), applyCommand(), verifyCommand(),
		},
	}
}

// Paragraphs for the Details of the commands with source.Objects, and with apiFlags.
const (
	objectDetails = "\n\nKeys for encryption at rest come from --encryption-config, then from this machine and the node kits."
	apiDetails    = "\n\nWithout --kubeconfig, the one that kubectl would use applies, or else this master's admin.conf."
)

// apiFlags choose the API server and the credentials for it.
func apiFlags(o *api.Options) []*command.Flag {
	return []*command.Flag{
		command.String(&o.Kubeconfig, "kubeconfig", "kubeconfig `FILE`").DefaultText("detected"),
		command.String(&o.Context, "context", "`NAME` of the context in the kubeconfig"),
	}
}

// sourceFlags repeats those flags that lead to the backup which Call.Complete does not add.
func sourceFlags(c *command.Call, o *source.Objects, at *command.PointOptions) []string {
	return c.RepeatEach(&c.Flags.AllowUnsigned, &at.Without, &o.Prefix, &o.EncryptionConfig,
		&c.Flags.SpoolDir, &o.Standby.Use, &o.Standby.Skip, &o.File.Name, &o.File.SkipHashCheck)
}

// noteUnread warns of objects that another API server keeps beside those of Kubernetes.
func noteUnread(ctx context.Context, c *command.Call, r *kube.Reader, namespace string) {
	if warning, err := r.Unread(ctx, namespace); err == nil && warning != "" {
		c.Warn("%s", warning)
	}
}

// selection has kubectl's options for which objects are meant.
type selection struct {
	namespace, labels string
	everywhere        bool
}

func (o *selection) namespaceFlag() *command.Flag {
	return command.String(&o.namespace, "namespace", "only objects in this `NAMESPACE`").Alias("n")
}

// flags returns the flags for a command that has an effect on the objects. As in kubectl, an empty selector
// lists all objects. It must not write all of them.
func (o *selection) flags(effect session.Effect) []*command.Flag {
	selector := command.String(&o.labels, "selector", "only these `LABELS`, as in app=web,tier!=cache").Alias("l")
	if effect == session.ChangesNothing {
		selector = selector.MayBeEmpty()
	}
	everywhere := command.Bool(&o.everywhere, "all-namespaces", "objects in all namespaces").Alias("A")
	return []*command.Flag{o.namespaceFlag(), everywhere, selector}
}

// words repeats the selection as it was typed.
func (o *selection) words(c *command.Call) []string {
	return slices.Concat(c.Arguments, c.Repeat(&o.namespace, &o.everywhere, &o.labels))
}

// parse checks the options and an argument TYPE[,TYPE][/NAME], which may be empty. It needs no
// backup, and leaves the types unresolved. With a type but without -n or -A, the namespace is "default".
func (o *selection) parse(c *command.Call, arg string) (q kube.Query, types string, err error) {
	types, name, named := strings.Cut(arg, "/")
	q.Name, q.Namespace = name, o.namespace
	switch {
	case named && (types == "" || name == "" || strings.Contains(name, "/")):
		return q, "", c.Usage("invalid argument %q: want TYPE or TYPE/NAME", arg)
	case strings.Contains(q.Namespace, "/"):
		return q, "", c.Usage("invalid namespace %q", q.Namespace)
	case o.everywhere && q.Namespace != "":
		return q, "", c.Usage("--namespace and --all-namespaces are mutually exclusive")
	case !o.everywhere && q.Namespace == "" && types != "":
		q.Namespace = "default"
	}
	if q.Selector, err = kube.ParseSelector(o.labels); err != nil {
		return q, "", c.Usage("%w", err)
	}
	return q, types, nil
}

// parseSeveral is parse for the arguments TYPE NAME..., or TYPE/NAME...
func (o *selection) parseSeveral(c *command.Call) (queries []kube.Query, types []string, _ error) {
	args, prefix := c.Arguments, ""
	switch {
	case len(args) == 0:
		args = []string{""}
	case len(args) > 1 && !strings.Contains(args[0], "/"):
		args, prefix = args[1:], args[0]+"/"
	}
	for _, arg := range args {
		q, list, err := o.parse(c, prefix+arg)
		if err != nil {
			return nil, nil, err
		}
		if q.Name == "" && len(args) > 1 {
			return nil, nil, c.Usage("invalid argument %q: want TYPE/NAME, like the first", arg)
		}
		queries, types = append(queries, q), append(types, list)
	}
	return queries, types, nil
}

// inNamespace reports whether a query with resolved types depends on its namespace.
func inNamespace(q kube.Query) bool {
	return q.Namespace != "" &&
		(len(q.Types) == 0 || slices.ContainsFunc(q.Types, func(t kube.Type) bool { return t.Namespaced }))
}

// noteDefaultNamespace says so if kubectl would have chosen another namespace. The context does not decide:
// it may belong to another cluster than the backup.
func (o *selection) noteDefaultNamespace(c *command.Call, server api.Options, queries ...kube.Query) {
	if o.namespace != "" || !slices.ContainsFunc(queries, inNamespace) {
		return
	}
	if other := api.ContextNamespace(server); other != "" && other != "default" {
		c.Note(`using namespace "default"; for that of the kubeconfig's context, pass -n %s`, term.ShellWord(other))
	}
}

// findNamespace reports whether a namespace exists, and otherwise suggests a similar one if there is any.
func findNamespace(ctx context.Context, r *kube.Reader, name string) (advice string, exists bool, _ error) {
	var names []string
	for o, err := range r.Objects(ctx, kube.Query{Types: []kube.Type{kube.Builtin("namespaces")}}) {
		if err != nil || o.Name == name {
			return "", err == nil, err
		}
		names = append(names, o.Name)
	}
	if similar := command.Resembling(name, names); similar != "" {
		advice = "did you mean -n " + term.ShellWord(similar) + "?"
	}
	return advice, false, nil
}

// resolveTypes returns the types of a list, which may be empty. Only if r lacks one does it call discover,
// which reads all keys.
func resolveTypes(ctx context.Context, r *kube.Reader, discover func(context.Context) error, list string,
) ([]kube.Type, error) {
	if list == "" {
		return nil, nil
	}
	types, err := r.ResolveList(list)
	if errors.Is(err, kube.ErrUnknownType) {
		if err := discover(ctx); err != nil {
			return nil, err
		}
		types, err = r.ResolveList(list)
	}
	if err != nil {
		return nil, fail.New(fail.Usage, err, suggestType(r, list))
	}
	return types, nil
}

// suggestType returns the hint for a list of types that cannot be resolved.
func suggestType(r *kube.Reader, types string) hint.Text {
	census := hint.F("`{steward kube census -o wide}` lists the types in the backup")
	var known []string
	for _, t := range r.Types() {
		known = append(append(known, t.Resource, t.String()), t.ShortNames...)
	}
	// Two letters resemble too many words.
	known = slices.DeleteFunc(known, func(name string) bool { return len(name) < 3 })
	for name := range strings.SplitSeq(types, ",") {
		best := command.Resembling(strings.ToLower(name), known)
		if _, err := r.ResolveList(name); errors.Is(err, kube.ErrUnknownType) && best != "" {
			return hint.F("did you mean %s? %s", term.Clean(best), census)
		}
	}
	return census
}
