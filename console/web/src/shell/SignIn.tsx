// The sign-in form. The server answers with a cookie that scripts cannot read, and the console
// stores neither password nor token.
import { mustSignIn, request } from "../api/client";
import { reloadAll } from "../api/resource";
import { useSession } from "../api/session";
import { Input, Select, useFields, useSubmit } from "../ui/form";
import { PageHeader } from "../ui/layout";
import { Notice } from "../ui/states";

const WAYS: Record<string, string> = {
  password: "Kafka user",
  oauth: "OAuth token",
  admin_token: "Admin token",
};
const LOOPBACK = /^((.+\.)?localhost|127(\.\d+){3}|\[::1\])$/;

export function SignIn() {
  const ways = useSession().sign_in;
  const [{ way, user, password, token }, field] = useFields({
    way: ways[0] ?? "password",
    user: "",
    password: "",
    token: "",
  });
  const { isBusy, error, onSubmit } = useSubmit(async () => {
    await request("post", "/session", {
      body: way === "password" ? { user, password } : { token: token.trim() },
    });
    const { principal } = await request("get", "/session", {});
    if (principal === null)
      throw new Error("The node does not recognise the sign-in. Allow cookies for this address.");
    mustSignIn.set(false);
    reloadAll();
  });
  const isExposed = location.protocol === "http:" && !LOOPBACK.test(location.hostname);
  return (
    <main class="sign-in">
      <form class="card stack" onSubmit={onSubmit}>
        <div>
          <PageHeader title="Sign in" />
          <p class="muted">
            {way === "admin_token"
              ? "The token is in the file that admin_token_file names."
              : "You will see what your ACLs allow."}
          </p>
        </div>
        {isExposed && (
          <Notice
            tone="warning"
            text="This connection is not encrypted, so others in the network can read what you enter. The setting admin_ssl_keystore_location gives the console TLS."
          />
        )}
        {ways.length > 1 && (
          <Select
            label="Sign in with"
            options={Object.fromEntries(ways.map((name) => [name, WAYS[name] ?? name]))}
            {...field("way")}
          />
        )}
        {way === "password" ? (
          <>
            <Input label="User" required autocomplete="username" {...field("user")} />
            <Input
              label="Password"
              type="password"
              required
              autocomplete="current-password"
              {...field("password")}
            />
          </>
        ) : (
          <Input label={WAYS[way] ?? "Token"} type="password" required {...field("token")} />
        )}
        {error && <Notice tone="critical" text={error} />}
        <button class="primary" aria-disabled={isBusy}>
          Sign in
        </button>
      </form>
    </main>
  );
}
