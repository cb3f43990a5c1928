/**
 * @module The parts of class-validator that the project uses. Its index also loads a hundred other validators and a
 * database of telephone numbers, which would add 0.2 s to every import of this library.
 */
export { ArrayMaxSize } from "class-validator/cjs/decorator/array/ArrayMaxSize.js";
export { ArrayMinSize } from "class-validator/cjs/decorator/array/ArrayMinSize.js";
export { Equals } from "class-validator/cjs/decorator/common/Equals.js";
export { IsArray } from "class-validator/cjs/decorator/typechecker/IsArray.js";
export { IsBoolean } from "class-validator/cjs/decorator/typechecker/IsBoolean.js";
export { IsIn } from "class-validator/cjs/decorator/common/IsIn.js";
export { IsInt } from "class-validator/cjs/decorator/typechecker/IsInt.js";
export { IsNotEmpty } from "class-validator/cjs/decorator/common/IsNotEmpty.js";
export { IsNumber } from "class-validator/cjs/decorator/typechecker/IsNumber.js";
export { IsObject } from "class-validator/cjs/decorator/typechecker/IsObject.js";
export { IsOptional } from "class-validator/cjs/decorator/common/IsOptional.js";
export { IsString } from "class-validator/cjs/decorator/typechecker/IsString.js";
export { Length } from "class-validator/cjs/decorator/string/Length.js";
export { Matches } from "class-validator/cjs/decorator/string/Matches.js";
export { Max } from "class-validator/cjs/decorator/number/Max.js";
export { MaxLength } from "class-validator/cjs/decorator/string/MaxLength.js";
export { Min } from "class-validator/cjs/decorator/number/Min.js";
export { MinLength } from "class-validator/cjs/decorator/string/MinLength.js";
export { ValidateBy } from "class-validator/cjs/decorator/common/ValidateBy.js";
export { ValidateIf } from "class-validator/cjs/decorator/common/ValidateIf.js";
export { getMetadataStorage } from "class-validator/cjs/metadata/MetadataStorage.js";
export { Validator } from "class-validator/cjs/validation/Validator.js";
export type { ValidationError } from "class-validator";
