// The server provides the shared dom.js beside these files. This file tells the type checker where it is.
export * from "../../common/http/assets/dom.js";
