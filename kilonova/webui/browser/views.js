/**
 * The views of the page, in the order of the navigation.
 *
 * path: the view is at `#/<path>`. load: imports its module, whose default export is a component that gets the rest of
 * the address as the array `path` and the object `query`. shown: whether a session has the view; by default all do.
 * open: needs no sign-in.
 */
export const VIEWS = [
  { path: "scheduler", title: "Scheduler", load: () => import("./scheduler/view.js") },
  { path: "hosts", title: "Hosts", load: () => import("./hosts/view.js"), shown: ({ admin }) => admin },
  { path: "board", title: "Host eligibility", load: () => import("./board/view.js"), shown: ({ admin }) => admin },
  { path: "servers", title: "Servers", load: () => import("./servers/view.js") },
  { path: "compute", title: "Compute", load: () => import("./compute/view.js") },
  { path: "networks", title: "Networks", load: () => import("./networks/view.js") },
  { path: "storage", title: "Storage", load: () => import("./storage/view.js") },
  { path: "quotas", title: "Quotas", load: () => import("./quotas/view.js") },
  { path: "requests", title: "Requests", load: () => import("./requests/view.js") },
  { path: "laboratory", title: "Lab", load: () => import("./laboratory/view.js"),
    shown: ({ admin, services }) => admin && services.includes("lab") },
  { path: "docs", title: "API", load: () => import("./docs/view.js"), open: true },
];
