import "../search.mjs";
import "./style.css";

export { default } from "vitepress/theme-without-fonts";
