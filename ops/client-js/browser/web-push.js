// Subscribes the browser to Web Push, and returns its device address for your server to register.

/** @param {PushSubscription} subscription */
function addressOf(subscription) {
  const { endpoint, keys } = subscription.toJSON();
  return `web:${endpoint}#${keys?.p256dh}.${keys?.auth}`;
}

/** @param {string} text */
function decodeKey(text) {
  if (!/^B[\w-]{86}=?$/.test(text)) {
    throw new TypeError('publicKey must be the key that "notify providers vapid-key" prints');
  }
  return Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (each) => each.charCodeAt(0));
}

/**
 * `navigator.serviceWorker.ready` would wait for ever on a page outside the worker's scope.
 * @param {ServiceWorkerRegistration} registration
 */
async function activated(registration) {
  while (!registration.active) {
    const worker = registration.installing ?? registration.waiting;
    if (!worker) throw new Error("The service worker could not be installed");
    await new Promise((resolve) => worker.addEventListener("statechange", resolve, { once: true }));
  }
  return registration;
}

/**
 * Call it from a click: it asks for permission. Resolves to the device's address, or to null if
 * the person refuses or the browser has no Web Push.
 * @param {object} options
 * @param {string} options.publicKey The site's public VAPID key.
 * @param {string | ServiceWorkerRegistration} [options.serviceWorker] Its URL, or your own registration.
 */
export async function subscribeToPush({ publicKey, serviceWorker = "/sw.js" }) {
  const key = decodeKey(`${publicKey}`.trim());
  if (!("PushManager" in globalThis && navigator.serviceWorker)) return null;
  if ((await Notification.requestPermission()) !== "granted") return null;
  const { pushManager } = await activated(
    typeof serviceWorker === "string" ? await navigator.serviceWorker.register(serviceWorker) : serviceWorker,
  );
  // A browser refuses to subscribe while it has a subscription for another key.
  const former = await pushManager.getSubscription();
  if (former && `${new Uint8Array(former.options.applicationServerKey ?? [])}` !== `${key}`) {
    await former.unsubscribe();
  }
  return addressOf(await pushManager.subscribe({ userVisibleOnly: true, applicationServerKey: key }));
}

/**
 * Ends the subscription. Resolves to the address that your server should remove, or to null.
 * @param {ServiceWorkerRegistration} [registration] By default, the one for this page.
 */
export async function unsubscribeFromPush(registration) {
  registration ??= await navigator.serviceWorker?.getRegistration();
  const subscription = await registration?.pushManager?.getSubscription();
  if (!subscription) return null;
  await subscription.unsubscribe();
  return addressOf(subscription);
}
