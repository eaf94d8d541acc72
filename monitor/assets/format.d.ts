// The server provides the shared format.js beside these files. This file tells the type checker where it is.
export * from "../../common/http/assets/format.js";
