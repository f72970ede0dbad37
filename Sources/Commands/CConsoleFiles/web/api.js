// SPDX-License-Identifier: Apache-2.0
// Requests to the node. The session's token lives in this tab only; the password is never kept.

import { parse } from "./json.js";

/** Fires "online", "offline", and "expired" when the node asks for a login. */
export const events = new EventTarget();

async function post(name, body, { authorization, timeout, abandoned }) {
  const token = sessionStorage.getItem("token");
  const headers = { "content-type": "application/json" };
  if (authorization || token) headers.authorization = authorization ?? `Bearer ${token}`;
  let response, text;
  try {
    const signal = AbortSignal.any([timeout && AbortSignal.timeout(timeout), abandoned].filter(Boolean));
    response = await fetch(`api/${name}`, { method: "POST", headers, body: JSON.stringify(body), signal });
    text = await response.text();
  } catch {
    if (!abandoned?.aborted) events.dispatchEvent(new Event("offline"));
    throw Object.assign(new Error("The node did not answer. It may still have run the request."), { isOffline: true });
  }
  events.dispatchEvent(new Event("online"));
  if (response.ok) return text;
  if (response.status === 401 && name !== "login" && token === sessionStorage.getItem("token")) {
    sessionStorage.clear();
    events.dispatchEvent(new Event("expired"));
  }
  const isOwn = response.headers.get("content-type") === "application/json";
  throw Object.assign(new Error(isOwn ? JSON.parse(text).error : `HTTP ${response.status}`), { status: response.status });
}

/** Runs an admin command that changes nothing. The signal `abandoned` frees the connection, of which a browser has only six. */
export const command = async (name, body = {}, abandoned) => JSON.parse(await post(name, body, { timeout: 30000, abandoned }));

/** Runs a statement, and returns one page of its result in the form of json.js. The node's own time limits apply. */
export const query = async (body) => parse(await post("query", body, {}));

/** Without arguments, it succeeds only if logins are off. */
export async function logIn(user, password) {
  const credentials = btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)));
  const session = JSON.parse(await post("login", {}, user == null ? {} : { authorization: `Basic ${credentials}` }));
  if (!session.token) return;
  sessionStorage.setItem("token", session.token);
  sessionStorage.setItem("user", session.user);
}

export async function logOut() {
  await post("logout", {}, { timeout: 5000 }).catch(() => {});
  sessionStorage.clear();
}

export const currentUser = () => sessionStorage.getItem("user");

/** Calls `refresh` now, and again `interval` ms after each call has ended, while the tab is visible and until `signal` aborts. */
export async function poll(signal, interval, refresh, fail = () => {}) {
  for (let isFirst = true; !signal.aborted; isFirst = false) {
    if (isFirst || !document.hidden) await refresh().catch(fail);
    await new Promise((resolve) => setTimeout(resolve, interval));
  }
}
