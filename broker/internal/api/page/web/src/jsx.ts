// The build turns JSX into calls of these two: see build.mjs.
export { Fragment, h } from "preact";
