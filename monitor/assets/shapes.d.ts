// The server provides the shared shapes.js beside these files. This file tells the type checker where it is.
export * from "../../common/http/assets/shapes.js";
