// The build turns JSX into calls of these two: see build.mjs. A variable with the same name would hide them, and the
// type check would not notice. So the function is not called h.
export { Fragment, h as jsxElement } from "preact";
